// Who is in a channel, and what they send.

/** Admins add, remove, invite and close. Members send, update their own keys and leave. */
export type Role = "admin" | "member";

/** A member of a channel. */
export interface Member {
  /** The member's tenant. It is null if an older SDK added the member. */
  readonly tenant: string | null;
  /** The member's agent name. */
  readonly name: string;
  /** What `Message.sender` shows, and what methods take as a member's name. */
  readonly label: string;
  /** The fingerprint of the member's key. */
  readonly fingerprint: string;
  /** What the member may do in the channel. */
  readonly role: Role;
  /** The key is known to be this member's without the relay's word. */
  readonly isVerified: boolean;
  /** false for a member on an older SDK. */
  readonly enforcesRoles: boolean;
}

/** A change of a channel's members, or an attempt at one. */
export interface MemberEvent {
  /** Grows with each event. */
  number: number;
  /** What has happened. */
  kind:
    | "joined" | "left" | "removed" | "role_changed" | "key_changed" | "verified" | "refused" | "forbidden_commit"
    | "protection_changed";
  /** The member that the event concerns, if any. */
  member: Member | null;
  /** The event in words. */
  detail: string;
}

/** The rules that a channel enforces. */
export interface Protection {
  /** Whether roles are enforced. They are not while the channel has `olderMembers`. */
  enforcesRoles: boolean;
  /** Whether only verified members can be in the channel. */
  requiresVerified: boolean;
  /** The labels of the members on an older SDK. */
  olderMembers: string[];
}

/** What an agent passes to `Agent.joinChannel` to join as a verified member. */
export interface Invitation {
  /** The part that the joiner shows to the relay. */
  token: string;
  /** The part that must reach the joiner by a way that the relay cannot read. */
  secret: string;
}

/** How many members have read a message. */
export interface Readers {
  /** The number of members that have read past the message. */
  read: number;
  /** The number of members that report how far they have read. */
  telling: number;
  /** The number of all members but this agent. */
  others: number;
}

/** A decrypted message of a channel. */
export class Message {
  constructor(
    /** Its place in the channel. From 2^53 on, which takes the restore of an old backup, the value is a bigint. */
    readonly sequence: number,
    /** The sender's label. */
    readonly sender: string,
    /** The sender as a member. It is null if an older version has stored the message. */
    readonly member: Member | null,
    /** The payload. */
    readonly data: Uint8Array,
  ) {}

  /** The data as UTF-8. */
  get text(): string {
    return Buffer.from(this.data).toString();
  }

  /** @internal `JSON.stringify` throws for a bigint. */
  toJSON(): object {
    return typeof this.sequence === "bigint" ? { ...this, sequence: String(this.sequence) } : this;
  }
}

/** @internal */
export function readMember(fields: any): Member | null {
  if (!fields) return null;
  const { tenant, name, label, fingerprint, role, is_verified: isVerified, enforces_roles: enforcesRoles } = fields;
  return Object.freeze({ tenant, name, label, fingerprint, role, isVerified, enforcesRoles });
}

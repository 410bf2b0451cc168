// Who is in a channel, and what they send.

/** Admins add, remove, invite and close. Members send, update their own keys and leave. */
export type Role = "admin" | "member";

export interface Member {
  /** null when an older SDK added the member. */
  readonly tenant: string | null;
  readonly name: string;
  /** What `Message.sender` shows, and what methods take as a member's name. */
  readonly label: string;
  readonly fingerprint: string;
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
  kind:
    | "joined" | "left" | "removed" | "role_changed" | "key_changed" | "verified" | "refused" | "forbidden_commit"
    | "protection_changed";
  member: Member | null;
  detail: string;
}

/** Roles are not enforced while a channel has `olderMembers`. */
export interface Protection {
  enforcesRoles: boolean;
  requiresVerified: boolean;
  olderMembers: string[];
}

/** The `secret` must reach the joiner by a way that the relay cannot read. */
export interface Invitation {
  token: string;
  secret: string;
}

/** Members that have read past a message, those that tell how far they have read, and all but this agent. */
export interface Readers {
  read: number;
  telling: number;
  others: number;
}

export class Message {
  constructor(
    /** Its place in the channel. From 2^53 on, which takes the restore of an old backup, the value is a bigint. */
    readonly sequence: number,
    readonly sender: string,
    /** null when an older version has stored the message. */
    readonly member: Member | null,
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

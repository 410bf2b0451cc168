// Decides between a program that starts a lease's handler and a module that gives the lease back, without a turn.
//
// A lease's number selects its slot, which is FREE, or offered (the lease's tag), or claimed (the negated tag). The program's
// thread only changes offered to claimed, and the module's thread makes all other changes.
//
// Invariant: a lease is offered at most once, before the program hears of it, and leaves that state by one compare-and-swap.
// So a claim and a withdrawal never both succeed. About a lease that is not on offer, the program asks the module with CLAIM.
// That covers a lease that was withdrawn, and one that has found its slot in use.

const FREE = 0;
/** A slot is in use from a lease's arrival until its handler starts. */
const SLOTS = 1 << 16;

export function makeClaimTable(slots = SLOTS): Int32Array {
  return new Int32Array(new SharedArrayBuffer(4 * slots));
}

function slotOf(table: Int32Array, lease: number): number {
  return -lease % table.length;
}

function tagOf(table: Int32Array, lease: number): number {
  return (Math.floor(-lease / table.length) % 2 ** 30) + 1;
}

/** For the program's thread. Returns false if the module has to decide. */
export function claimOffered(table: Int32Array, lease: number): boolean {
  const tag = tagOf(table, lease);
  return Atomics.compareExchange(table, slotOf(table, lease), tag, -tag) === tag;
}

/** The table as the module's thread uses it. */
export class Offers {
  /** The leases that have a slot. */
  private readonly leases = new Set<number>();
  /** The leases without a slot that this turn has withdrawn. The same turn's output may still announce them. */
  private readonly withdrawn = new Set<number>();

  constructor(private readonly table: Int32Array) {}

  offer(lease: number): void {
    const { table } = this;
    if (this.withdrawn.has(lease)) return;
    if (Atomics.compareExchange(table, slotOf(table, lease), FREE, tagOf(table, lease)) === FREE) this.leases.add(lease);
  }

  /** Returns false if the program has claimed the lease. */
  withdraw(lease: number): boolean {
    const { table } = this;
    const tag = tagOf(table, lease);
    if (Atomics.compareExchange(table, slotOf(table, lease), tag, FREE) === -tag) return false;
    if (!this.leases.delete(lease)) this.withdrawn.add(lease);
    return true;
  }

  /** Follows the offers of a turn. */
  endTurn(): void {
    if (this.withdrawn.size > 0) this.withdrawn.clear();
  }

  withdrawAll(): void {
    for (const lease of this.leases) this.withdraw(lease);
  }

  /** Frees the slots of the claimed leases, so the module must hear of these before it does anything else. */
  takeClaimed(): number[] {
    const claimed = [];
    for (const lease of this.leases) {
      const slot = slotOf(this.table, lease);
      if (Atomics.load(this.table, slot) > 0) continue;
      Atomics.store(this.table, slot, FREE);
      this.leases.delete(lease);
      claimed.push(lease);
    }
    return claimed;
  }
}

// Divides the range. Each host takes blocks of it, and each of its apps a subnet of a block. The end of the range holds
// the addresses of names, which never leave the host that translates them.
import { sha256 } from '../../../protocol/index.ts'
import { type Subnet, subnetsOverlap } from '../../../protocol/input/ipv4.ts'
import { APP_SUBNET_SIZE } from '../drivers/index.ts'

export const BLOCK_SIZE = 256

export const blockAt = (first: number): Subnet => ({ first, size: BLOCK_SIZE })
export const appSubnetAt = (first: number): Subnet => ({ first, size: APP_SUBNET_SIZE })
export const blockOf = (address: number): number => address - (address % BLOCK_SIZE)

/** The source address of the host's own connections. No app gets a block's first subnet. */
export const hostAddressIn = (block: number): number => block + 1

export function nameRangeOf({ first, size }: Subnet): Subnet {
  const names = Math.max(BLOCK_SIZE, size / 256)
  return { first: first + size - names, size: names }
}

export const isBlockOf = (range: Subnet, block: number): boolean =>
  block % BLOCK_SIZE === 0 && block >= range.first && block < nameRangeOf(range).first

/** Tries `count` places in an order that depends on `seed`, so that hosts which cannot talk rarely choose alike. */
function firstFree(seed: string, count: number, isFree: (index: number) => boolean): number | undefined {
  const start = Number.parseInt(sha256(Buffer.from(seed)).slice(0, 8), 16)
  for (let step = 0; step < count; step++) if (isFree((start + step) % count)) return (start + step) % count
  return undefined
}

/** Chooses a block that is not `taken`, and that hides none of the host's `routes`. */
export function chooseBlock(
  range: Subnet,
  seed: string,
  taken: ReadonlySet<number>,
  routes: readonly Subnet[],
): number | undefined {
  const at = (index: number): number => range.first + index * BLOCK_SIZE
  const inRange = routes.filter(route => subnetsOverlap(route, range))
  const isFree = (block: number): boolean =>
    !taken.has(block) && !inRange.some(route => subnetsOverlap(route, blockAt(block)))
  const index = firstFree(seed, (nameRangeOf(range).first - range.first) / BLOCK_SIZE, index => isFree(at(index)))
  return index === undefined ? undefined : at(index)
}

/** Reuses a subnet as late as possible, since a host whose daemon is down still admits it to its former stack. */
export function chooseAppSubnet(
  blocks: readonly number[],
  isTaken: (subnet: number) => boolean,
  freedOldestFirst: readonly number[],
): number | undefined {
  const inBlock = (block: number): number[] =>
    Array.from({ length: BLOCK_SIZE / APP_SUBNET_SIZE - 1 }, (_, at) => block + (at + 1) * APP_SUBNET_SIZE)
  return blocks
    .flatMap(inBlock)
    .filter(subnet => !isTaken(subnet))
    .sort((a, b) => freedOldestFirst.indexOf(a) - freedOldestFirst.indexOf(b))[0]
}

/**
 * Gives each name an address. A name keeps its address while it has no instance, because a client may have cached it.
 * Absent names are removed only when the addresses run out. Returns `before` if nothing has changed.
 */
export function assignNames(
  range: Subnet,
  before: ReadonlyMap<string, number>,
  wanted: ReadonlySet<string>,
): ReadonlyMap<string, number> {
  const added = [...wanted].filter(name => !before.has(name))
  if (added.length === 0) return before
  const { first, size } = nameRangeOf(range)
  const isFull = before.size + added.length > size
  const names = new Map([...before].filter(([name]) => !isFull || wanted.has(name)))
  const taken = new Set(names.values())
  for (const name of added.slice(0, size - names.size)) {
    const address = first + firstFree(name, size, index => !taken.has(first + index))!
    names.set(name, address)
    taken.add(address)
  }
  return names.size === before.size && !added.some(name => names.has(name)) ? before : names
}

import { isDeepStrictEqual } from 'node:util'
import { FleetError, type NodeId, settings } from '../../../protocol/index.ts'
import { inSubnet, type Subnet, subnetsOverlap, subnetText } from '../../../protocol/input/ipv4.ts'
import type { NetworkPlace } from '../drivers/index.ts'
import { appSubnetAt, assignNames, blockAt, blockOf, chooseAppSubnet, chooseBlock, nameRangeOf } from './addresses.ts'
import type { Attachment, StoredAddresses } from './state.ts'

const MAX_FREED = 256
const REMEDY = 'set network.range in fleetd.yaml to a free range, on every host of the group'

/** What a new block must stay clear of. */
export interface Surroundings {
  /** The blocks of other hosts, and those that hold a member's own address. */
  readonly taken: ReadonlySet<number>
  readonly routes: readonly Subnet[]
}

const isSamePlace = (a: NetworkPlace, b: NetworkPlace): boolean =>
  a.layer === b.layer && a.stack === b.stack && a.runtime === b.runtime

function withNamesOf(place: NetworkPlace, attachment: Attachment, kept: readonly string[] = []): Attachment {
  const { aliases: _, nameServers: before = [], ...rest } = attachment
  const aliases = [...new Set([...kept, ...(place.aliases ?? [])])].slice(-2 * settings.MAX_ALIASES)
  const nameServers = [...(place.nameServers ?? before)]
  return { ...rest, ...(aliases.length > 0 && { aliases }), ...(nameServers.length > 0 && { nameServers }) }
}

/** This host's blocks, the subnets of its apps, and the addresses of names. */
export class AddressBook {
  blocks: readonly number[] = []
  attachments: readonly Attachment[] = []
  names: ReadonlyMap<string, number> = new Map()
  private freed: readonly number[] = []

  /** Addresses that were stored for another range count as freed. */
  constructor(
    private readonly self: NodeId,
    private readonly range: Subnet,
    stored: StoredAddresses | undefined,
  ) {
    if (stored === undefined) return
    this.attachments = stored.attachments
    this.freed = stored.freed
    if (stored.range === subnetText(range)) [this.blocks, this.names] = [stored.blocks, new Map(stored.names)]
    else this.free(() => true)
  }

  toStore(): StoredAddresses {
    return {
      range: subnetText(this.range),
      blocks: [...this.blocks],
      attachments: [...this.attachments],
      freed: [...this.freed],
      names: [...this.names],
    }
  }

  find(place: NetworkPlace): Attachment | undefined {
    return this.attachments.find(each => isSamePlace(each, place))
  }

  /** Gives an app a subnet. Throws `refused` if there is none. */
  attach(place: NetworkPlace, around: Surroundings): void {
    if (this.find(place) !== undefined) return
    const taken = [...this.attachments.map(each => each.subnet), ...this.lingering(around.routes)]
    const subnet = (): number | undefined => chooseAppSubnet(this.blocks, each => taken.includes(each), this.freed)
    if (subnet() === undefined) this.addBlock(around)
    const { layer, stack, name, runtime } = place
    this.attachments = [...this.attachments, { layer, stack, name, runtime, subnet: subnet()!, uids: [] }]
    this.freed = this.freed.filter(each => each !== this.find(place)!.subnet)
  }

  /** The freed subnets whose bridges still exist. A container may still be running on them. */
  lingering(routes: readonly Subnet[]): number[] {
    return this.freed.filter(subnet => routes.some(route => isDeepStrictEqual(route, appSubnetAt(subnet))))
  }

  setUsers(place: NetworkPlace, change: (uids: readonly number[]) => number[]): void {
    this.attachments = this.attachments.map(each =>
      isSamePlace(each, place) ? { ...each, uids: change(each.uids) } : each,
    )
  }

  /** Whether the app's attachment already has the aliases and name servers of `place`. */
  hasNamesOf(place: NetworkPlace): boolean {
    const known = this.find(place)
    return known !== undefined && isDeepStrictEqual(known, withNamesOf(place, known, known.aliases))
  }

  /** Gives the app the aliases and name servers of `place`. During an update, it `keeps` its other aliases. */
  setNames(place: NetworkPlace, { keeps }: { readonly keeps: boolean }): void {
    this.attachments = this.attachments.map(each =>
      isSamePlace(each, place) ? withNamesOf(place, each, keeps ? each.aliases : []) : each,
    )
  }

  /** Frees a layer's subnets, except that of `place`. */
  retain(layer: string, place: NetworkPlace | undefined): void {
    this.free(each => each.layer === layer && !(place && isSamePlace(place, each)))
  }

  detach(place: NetworkPlace): void {
    this.free(each => isSamePlace(place, each))
  }

  /** Throws `refused` if the range has no free block. */
  addBlock({ taken, routes }: Surroundings): void {
    const range = subnetText(this.range)
    const foreign = routes.filter(
      route => !this.blocks.some(block => inSubnet(blockAt(block), route.first) && route.size < 256),
    )
    const hidden = foreign.find(route => subnetsOverlap(route, nameRangeOf(this.range)))
    if (hidden !== undefined)
      throw new FleetError(
        'refused',
        `the range ${range} would hide this host's route to ${subnetText(hidden)}; ${REMEDY}`,
      )
    const block = chooseBlock(this.range, this.self, new Set([...taken, ...this.blocks]), foreign)
    if (block === undefined)
      throw new FleetError('refused', `the range ${range} has no free block for this host; ${REMEDY}`)
    this.blocks = [...this.blocks, block]
  }

  /** Gives up blocks that another host has won. Their apps attach again, and restart on their new addresses. */
  giveUp(lost: readonly number[]): void {
    this.blocks = this.blocks.filter(block => !lost.includes(block))
    this.free(({ subnet }) => lost.includes(blockOf(subnet)))
  }

  assignNames(wanted: Iterable<string>): void {
    this.names = assignNames(this.range, this.names, new Set(wanted))
  }

  private free(isFreed: (attachment: Attachment) => boolean): void {
    this.freed = [...this.freed, ...this.attachments.filter(isFreed).map(({ subnet }) => subnet)].slice(-MAX_FREED)
    this.attachments = this.attachments.filter(each => !isFreed(each))
  }
}

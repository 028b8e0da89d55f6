import { FleetError, type NodeId } from '../../../protocol/index.ts'
import { inSubnet, type Subnet, subnetsOverlap, subnetText } from '../../../protocol/input/ipv4.ts'
import type { NetworkPlace } from '../drivers/index.ts'
import { assignNames, blockAt, blockOf, chooseAppSubnet, chooseBlock, nameRangeOf } from './addresses.ts'
import type { Attachment, StoredAddresses } from './state.ts'

const REMEDY = 'set network.range in fleetd.yaml to a free range, on every host of the group'

/** What a new block must stay clear of. */
export interface Surroundings {
  /** The blocks of other hosts, and those that hold a member's own address. */
  readonly taken: ReadonlySet<number>
  readonly routes: readonly Subnet[]
}

const isSamePlace = (a: NetworkPlace, b: NetworkPlace): boolean =>
  a.layer === b.layer && a.stack === b.stack && a.runtime === b.runtime

/** This host's blocks, the subnets of its apps, and the addresses of names. */
export class AddressBook {
  blocks: readonly number[] = []
  attachments: readonly Attachment[] = []
  names: ReadonlyMap<string, number> = new Map()

  /** What was stored for another range is void. */
  constructor(
    private readonly self: NodeId,
    private readonly range: Subnet,
    stored: StoredAddresses | undefined,
  ) {
    if (stored?.range !== subnetText(range)) return
    this.blocks = stored.blocks
    this.attachments = stored.attachments
    this.names = new Map(stored.names)
  }

  toStore(): StoredAddresses {
    return {
      range: subnetText(this.range),
      blocks: [...this.blocks],
      attachments: [...this.attachments],
      names: [...this.names],
    }
  }

  find(place: NetworkPlace): Attachment | undefined {
    return this.attachments.find(each => isSamePlace(each, place))
  }

  /** Gives an app a subnet. Throws `refused` if there is none. */
  attach(place: NetworkPlace, around: Surroundings): void {
    if (this.find(place) !== undefined) return
    const subnet = (): number | undefined =>
      chooseAppSubnet(
        this.blocks,
        this.attachments.map(each => each.subnet),
      )
    if (subnet() === undefined) this.addBlock(around)
    const { layer, stack, name, runtime } = place
    this.attachments = [...this.attachments, { layer, stack, name, runtime, subnet: subnet()!, uids: [] }]
  }

  setUsers(place: NetworkPlace, change: (uids: readonly number[]) => number[]): void {
    this.attachments = this.attachments.map(each =>
      isSamePlace(each, place) ? { ...each, uids: change(each.uids) } : each,
    )
  }

  /** Frees a layer's subnets, except that of `place`. */
  retain(layer: string, place: NetworkPlace | undefined): void {
    this.attachments = this.attachments.filter(each => each.layer !== layer || (place && isSamePlace(place, each)))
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
    this.attachments = this.attachments.filter(({ subnet }) => !lost.includes(blockOf(subnet)))
  }

  assignNames(wanted: Iterable<string>): void {
    this.names = assignNames(this.range, this.names, new Set(wanted))
  }
}

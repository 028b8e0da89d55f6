import type { NodeId } from '../../../../protocol/index.ts'
import { countBits, hasBit, type LedgerValue } from '../../../../rollout/index.ts'
import type { Host, LeaveCheck, Offer, World } from '../types.ts'
import { appOf, includes } from './read.ts'

export function createLeaveCheck(world: () => World): LeaveCheck {
  const offers: Offer[] = []
  /** Maps each permit token to the first ledger version in which it was seen. */
  const grantedIn = new Map<number, number>()
  const hostOf = (node: NodeId): Host => world().hosts.get(node)!
  const hasLeft = (node: NodeId): boolean => hostOf(node).member.state === 'left'

  function checkQuorum({ voters, successors }: LedgerValue): void {
    const current = successors ?? voters
    const remaining = current.filter(node => !hasLeft(node) && !hostOf(node).gone)
    if (2 * remaining.length <= current.length && current.some(hasLeft))
      world().watch.violations.push(`I10: a clean leave left ${remaining.length} of ${current.length} voters`)
  }

  return {
    offered(epoch, voters) {
      offers.push({ epoch, voters, isWithdrawn: false })
      return offers.at(-1)!
    },
    possibleVoters() {
      const { epoch, voters } = world().watch.newest()
      return [voters, ...offers.filter(offer => offer.epoch >= epoch && !offer.isWithdrawn).map(offer => offer.voters)]
    },
    left(host, version) {
      const { watch, tally } = world()
      checkQuorum(watch.newest())
      const permit = watch.newest().permits.find(({ node }) => node === host.node)
      if (permit === undefined) return
      if (grantedIn.get(permit.token)! > version) tally['permit-after-leave'] += 1
      else watch.violations.push(`I10: a host left with permit ${permit.token}`)
    },
    committed(before, value) {
      checkQuorum(value)
      if (value.voters.some(node => hasLeft(node) && !before.voters.includes(node)))
        world().watch.violations.push('I10: a host that has left was made a voter')
      for (const { node, token } of value.permits) {
        if (token < before.nextToken) continue
        grantedIn.set(token, value.version)
        if (hasLeft(node)) world().tally['permit-after-leave'] += 1
      }
    },
    stall({ phase, ok, failed, writtenOff, generation }, { roster }) {
      const isPending = (index: number): boolean =>
        !hasBit(writtenOff, index) &&
        (phase === 'reversing' ? hasBit(ok, index) : !hasBit(ok, index) && !hasBit(failed, index))
      return roster.some((node, index) => hasLeft(node) && isPending(index))
        ? `I10: generation ${generation} waits for a host that has left`
        : undefined
    },
    hasNobodyToTry({ phase, ok, failed, layer }, plan) {
      const { roster, select } = plan
      const value = world().watch.newest()
      const mayTry = (host: Host): boolean => {
        const { node, gone, member } = host
        if (gone || value.fenced.includes(node)) return false
        if (roster.includes(node)) return !hasBit(failed, roster.indexOf(node))
        const isPlaced = includes(appOf(value, layer), host) && includes(plan, host)
        return isPlaced && select?.every(([, rack]) => rack === member.rack) === true
      }
      const isUntested = phase !== 'reversing' && countBits(ok) === 0
      return world().schedule.churn !== undefined && isUntested && !world().all.some(mayTry)
    },
  }
}

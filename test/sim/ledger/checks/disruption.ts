import type { NodeId } from '../../../../protocol/index.ts'
import type { DisruptionCheck, Host, Layer, World } from '../types.ts'
import { hasApps, isCapacity } from './read.ts'

export function createDisruptionCheck(world: () => World): DisruptionCheck {
  /**
   * Hosts that have not served since they were written off or their permits were reclaimed. They are tracked here
   * because a ledger recovered from an older value may no longer list them.
   */
  const writtenOff = new Set<NodeId>()
  /** Layers whose app moved to another host while their own host held a permit for a drain or a system update. */
  const vacated = new Set<Layer>()
  const reclaiming = new Map<number, NodeId>()
  let hasConverted = false
  const found = (text: string): void => void world().watch.violations.push(text)
  const isHostDown = ({ drained, system, current }: Layer): boolean =>
    drained || (system?.disrupted === true && current !== null)
  const isDown = (layer: Layer): boolean => layer.disrupted || (isHostDown(layer) && !vacated.has(layer))

  function hasPermits({ node, drained, layers }: Host): boolean {
    const { permits } = world().watch.newest()
    const covers = (name?: string): boolean => permits.some(held => held.node === node && (held.app ?? name) === name)
    return (!drained || covers()) && layers.every(({ name, disrupted }) => !disrupted || covers(name))
  }

  return {
    isDown,
    reclaiming(node, tokens) {
      for (const token of tokens) reclaiming.set(token, node)
    },
    committed(before, value) {
      for (const [token, node] of reclaiming)
        if (!value.permits.some(held => held.token === token) && reclaiming.delete(token)) writtenOff.add(node)
      const { all, schedule, now } = world()
      if (hasApps(value) && now < schedule.upgradedAt) found('the format changed while hosts were too old for it')
      const system = schedule.apps.find(({ isSystem }) => isSystem)?.name
      hasConverted ||= hasApps(value)
      for (const host of all) {
        const isOut = value.permits.some(({ node, app }) => node === host.node && (app === undefined || app === system))
        for (const layer of host.layers)
          if (!isOut) vacated.delete(layer)
          else if (!isCapacity(world(), value, layer.name, host)) vacated.add(layer)
      }
      const holders = new Set(value.permits.map(({ node }) => node)).size
      const hasGrant = value.permits.some(({ token, kind }) => token >= before.nextToken && kind !== 'recover')
      if (hasGrant && holders > (schedule.cap ?? holders))
        found(`I1: the cap is ${schedule.cap} and ${holders} hosts hold permits`)
    },
    look() {
      const { all, schedule, watch, tally } = world()
      const down: Host[] = []
      for (const host of all) {
        // A host that is leaving or has left is no longer part of the group's capacity, so it is not counted.
        const isOut = host.member.state === 'member' && (host.drained || host.layers.some(isDown))
        if (!isOut && writtenOff.size === 0) continue
        if (!isOut) writtenOff.delete(host.node)
        else if (watch.newest().fenced.includes(host.node)) writtenOff.add(host.node)
        if (!isOut || writtenOff.has(host.node)) continue
        down.push(host)
        if (!hasPermits(host)) found('I2: a host is out of service without a permit')
      }
      if (down.length <= schedule.k) return
      const limit = hasConverted ? schedule.cap : schedule.k
      if (down.length > (limit ?? down.length)) found(`I1: ${down.length} are disrupted and the group allows ${limit}`)
      tally['budgets-apart'] = 1
      for (const [index, { name, k }] of schedule.apps.entries()) {
        const count = down.filter(({ layers }) => isDown(layers[index]!)).length
        if (count > k) found(`I1: app ${name} has ${count} hosts disrupted and its K is ${k}`)
      }
    },
  }
}

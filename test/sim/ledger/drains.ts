import { HOST } from '../../../daemon/rollout/host-lock.ts'
import {
  coversApps,
  createDrain,
  type DrainEffect,
  type DrainInput,
  type LedgerAction,
  type Permit,
} from '../../../rollout/index.ts'
import { reportedLayers, unavailableTo } from './member-view.ts'
import { propose } from './proposals.ts'
import type { Host, World } from './types.ts'
import { pauseFor } from './world.ts'

// Runs the real drain machine, and performs its effects as daemon/rollout/maintenance/drains.ts does.

export function bootDrain(world: World, host: Host): void {
  host.drain = createDrain({ node: host.node, intent: host.drainIntent, random: world.random })
  if (host.drainIntent !== null) host.lock.resume(HOST)
  drainInput(world, host, { type: 'wake' })
}

export function drainInput(world: World, host: Host, next: DrainInput): void {
  for (const effect of host.drain.step(host.clock(), next)) perform(world, host, effect)
  const { intent, asking } = host.drain.view()
  if (intent === null && !asking) host.lock.end(HOST)
}

function perform(world: World, host: Host, effect: DrainEffect): void {
  const { random, faulty, broken, tally } = world
  const later = (delay: number, run: () => DrainInput): void =>
    world.at(host, delay, () => drainInput(world, host, run()))
  switch (effect.type) {
    case 'wakeAt': {
      host.drainWakes += 1
      const mine = host.drainWakes
      return world.at(host, Math.max(0, effect.at - host.clock()), () => {
        if (mine === host.drainWakes) drainInput(world, host, { type: 'wake' })
      })
    }
    case 'ask-permit':
      return askPermit(world, host)
    case 'persist':
      host.intentFreeAt = Math.max(host.intentFreeAt, world.now) + random.int(5)
      return world.at(host, host.intentFreeAt - world.now, () => {
        const refused = effect.intent !== null && faulty && random.int(50) === 0
        if (!refused) host.drainIntent = effect.intent
        if (effect.intent === null) return
        drainInput(world, host, refused ? { type: 'not-persisted', reason: 'the disk is full' } : { type: 'persisted' })
      })
    case 'leave':
      if (!host.drained) for (const layer of host.layers) layer.drained = layer.current !== null
      host.drained = true
      if (faulty && random.int(10) === 0) pauseFor(world, host, 6_000 + random.int(14_000), 'pause-after-grant')
      return later(random.int(50), () => {
        const answer = !faulty ? 'ok' : (['failed', 'busy', 'ok', 'ok', 'ok', 'ok'] as const)[random.int(6)]!
        if (answer === 'ok') tally.drained += 1
        return { type: 'left', answer, reason: '' }
      })
    case 'return':
      if (broken === 'undrained-early') later(0, () => ({ type: 'returned' }))
      return later(random.int(100), () => {
        host.drained = false
        for (const layer of host.layers) layer.drained = false
        return { type: 'returned' }
      })
    case 'check-health':
      return later(1, () => ({ type: 'looked', well: random.int(3) > 0, reason: '' }))
    case 'release': {
      if (faulty && random.int(5) === 0)
        world.at(host, random.int(80), () => {
          tally['crash-at-release'] += 1
          host.kill()
        })
      const { node } = host
      const action: LedgerAction = {
        type: 'release',
        node,
        token: effect.token,
        outcome: 'ok',
        reason: '',
        now: host.clock(),
      }
      return propose(world, host, action, answer => {
        const gone = answer.type !== 'no-quorum' && !answer.value.permits.some(({ token }) => token === effect.token)
        if (gone) tally.undrained += 1
        drainInput(world, host, { type: 'released', gone, reason: '' })
      })
    }
    default:
      return effect satisfies never
  }
}

function askPermit(world: World, host: Host): void {
  const { node } = host
  if (host.lock.take(HOST) !== undefined)
    return world.at(host, 0, () => drainInput(world, host, { type: 'not-granted' }))
  if (world.broken === 'drained-unasked') {
    const permit: Permit = { token: 2_000_000, node, zone: 'z', kind: 'drain', generation: 0, since: host.clock() }
    return world.at(host, 0, () => drainInput(world, host, { type: 'granted', permit }))
  }
  const unavailable = unavailableTo(world, host)
  const all = reportedLayers(host).map(({ name }) => name)
  const apps = world.broken === 'drain-for-one-app' ? all.slice(-1) : all
  const action = { type: 'grant', node, zone: 'z', apps, unavailable, drain: true, now: host.clock() } as const
  world.checks.budget.requested(host, action.now)
  propose(world, host, action, outcome => {
    const permit =
      outcome.type === 'no-quorum'
        ? undefined
        : outcome.value.permits.find(held => held.node === node && held.kind === 'drain' && coversApps(held, apps))
    drainInput(world, host, permit === undefined ? { type: 'not-granted' } : { type: 'granted', permit })
  })
}

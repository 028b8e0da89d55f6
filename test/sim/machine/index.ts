// Simulates machines with two root partitions through a system rollout, an optional undo or manual fallback, and a
// rollout of a good system. Any daemon step can be replaced by a reset or a kill. Checks boot safety (B1), the
// disruption budget (I1) and that only bad images are denied (I12).
import { INSTALLED_SYSTEM } from '../../../protocol/index.ts'
import { isDenied, isOver } from '../../../rollout/index.ts'
import { image, NODES } from '../../rollout/ledger/fixtures.ts'
import { LAYER, startDaemon } from './daemon.ts'
import { Hardware, TIMER_MS } from './hardware.ts'
import { type Behaviour, nameOf, type Planted, World } from './world.ts'

export { BEHAVIOURS, PLANTED } from './world.ts'

export interface Schedule {
  readonly seed: number
  readonly behaviour: Behaviour
  readonly hosts: number
  readonly faults: readonly (readonly [host: number, step: number, fault: 'reset' | 'kill'])[]
  /** The operator action that follows if the first rollout completes. */
  readonly sequel?: 'undo' | 'fallback' | undefined
  /** Whether the boot loaders ignore every request to try the first image. */
  readonly ignoresTries?: boolean | undefined
  readonly planted?: Planted | undefined
}

const SETTLE_MS = 30 * TIMER_MS

export function simulate({ seed, behaviour, hosts: count, faults, sequel, ignoresTries = false, planted }: Schedule) {
  const world = new World(seed, planted)
  const { ledger, violations } = world
  const hosts = NODES.slice(0, count).map(node => new Hardware(world, node, startDaemon))
  for (const [host, step, fault] of faults) hosts[host]!.faults.set(step, fault)
  for (const host of hosts) host.ignoresTries = ignoresTries
  for (const host of hosts) host.boot()

  const settle = (): void => {
    world.publish()
    world.runFor(SETTLE_MS)
    if (violations.length > 0) return
    for (const host of hosts)
      if (!host.isManaged) violations.push(`B1: it stays on ${nameOf(host.image())}, where it cannot be managed`)
      else if (host.loader.default !== host.booted && sequel !== 'fallback') violations.push('B1: it stays on trial')
    if (ledger.value.permits.length > 0) violations.push('I5: a permit is never released')
  }
  const rollOut = (name: string): string => {
    const previous = ledger.app(LAYER).target?.image ?? INSTALLED_SYSTEM
    if (!isOver(ledger.app(LAYER).phase)) ledger.order('abort')
    ledger.start(name, { layer: LAYER, previous, roster: NODES.slice(0, count), deadline: 60_000 })
    settle()
    return ledger.app(LAYER).phase
  }

  const phase = rollOut(behaviour)
  const bootsOfImage = hosts.flatMap(({ boots }) => boots).filter(each => each === image(behaviour)).length
  if (behaviour !== 'good' && phase !== 'rolled-back' && violations.length === 0)
    violations.push(`B1: the rollout of ${behaviour} is ${phase}`)
  if (phase === 'done' && sequel === 'undo') ledger.order('undo')
  if (phase === 'done' && sequel === 'fallback') hosts[0]!.fallBack()
  settle()
  const afterSequel = hosts.map(host => nameOf(host.image()))
  const isExcused = faults.length > 1 || hosts.some(host => host.wasResetUnseen)
  const wanted = sequel === 'undo' ? 'installed' : behaviour
  if (phase === 'done' && !isExcused && afterSequel.some(name => name !== wanted))
    violations.push(`I8: one fault keeps a machine from running the ${wanted} system`)
  if (behaviour === 'good' && isDenied(ledger.value, image('good')) && !hosts.some(host => host.wasResetUnseen))
    violations.push('I12: a good image is denied')
  const isImageDenied = isDenied(ledger.value, image(behaviour))
  if (isImageDenied && bootsOfImage === 0) violations.push('I12: an image that never booted is denied')

  const steps = hosts[0]!.steps
  for (const host of hosts) {
    host.faults.clear()
    host.ignoresTries = false
  }
  if (violations.length === 0 && (rollOut('next') !== 'done' || hosts.some(host => host.image() !== image('next'))))
    violations.push('B1: a good image does not work afterwards')
  return { violations, phase, steps, bootsOfImage, isImageDenied, afterSequel }
}

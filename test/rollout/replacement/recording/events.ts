import type { Millis } from '../../../../protocol/index.ts'
import type { Host } from './host.ts'
import { IMAGES, SELF } from './ledgers.ts'

/** What can happen to a host at any moment. Each run draws on about a quarter of these. */
export const EVENTS: Record<string, (host: Host) => void> = {
  crash: host => host.boot(),
  'crash after an outage begins'(host) {
    host.offlineUntil = host.now + 30_000
    host.boot()
  },
  'power cut'(host) {
    const { disk, dice } = host
    if (disk.report?.state === 'on-trial' && disk.intent?.act === 'replace') {
      disk.report = { token: disk.report.token, state: 'failed', reason: 'reset', isUnproven: dice.oneIn(2) }
      disk.current = disk.intent.from
    }
    host.boot()
  },
  outage(host) {
    host.offlineUntil = host.now + host.dice.pick(3_000, 25_000, 60_000, 150_000)
  },
  'outage with a local plan'(host) {
    host.offlineUntil = host.now + 100_000
    host.after(host.dice.int(30_000), () => host.ledgers.start(true))
  },
  'another layer wants the lock'(host) {
    host.offlineUntil = host.now + 10_000
    host.after(host.dice.int(2_000), () => host.input({ type: 'lock-wanted' }))
  },
  sleep(host) {
    const by = host.dice.pick(2_000, 60_000)
    host.now = (host.now + by) as Millis
    host.input({ type: 'clock-jumped', by })
  },
  leave(host) {
    host.input({ type: 'leaving' })
    host.after(host.dice.int(30_000), () => host.boot())
  },
  taint(host) {
    const { dice, disk } = host
    const reinstall = { reason: 'drift', ordered: dice.oneIn(2), due: !dice.oneIn(4) }
    disk.reinstall = dice.oneIn(6) ? null : { ...reinstall, ...(dice.oneIn(3) && { reconfigures: true }) }
    host.input({ type: 'reinstall', reinstall: disk.reinstall })
  },
  consent(host) {
    const until = host.date(host.now + host.dice.pick(-1, 1_000, 60_000))
    host.input({ type: 'consent', consent: host.dice.oneIn(3) ? null : { until, plan: null, ask: 'consent' } })
  },
  'another layer flips': host => host.input({ type: 'beside', layers: { base: host.dice.pick(IMAGES[0]!, null) } }),
  'the program breaks': host => host.setProgram(host.dice.pick('bad', 'flaps')),
  'the program is repaired': host => host.setProgram('good'),
  'the plan is lost'({ ledgers }) {
    if (ledgers.group.plan !== null) ledgers.delayed.add(ledgers.group.plan)
  },
  pause: ({ ledgers }) => ledgers.order('pause'),
  resume: ({ ledgers, dice }) => ledgers.order(dice.pick('resume', 'promote')),
  abort: ({ ledgers }) => ledgers.order('abort'),
  undo: ({ ledgers }) => ledgers.order('undo'),
  stall: ({ ledgers }) => ledgers.act({ type: 'stall', reason: 'no progress' }),
  skip: ({ ledgers }) => ledgers.act({ type: 'skip', nodes: [SELF], generation: ledgers.app.generation }),
  'new plan': ({ ledgers }) => ledgers.start(false),
  'others move on': ({ ledgers }) => ledgers.advance(),
  failover: ({ ledgers }) => ledgers.failOver(),
  drain: ({ ledgers }) => ledgers.drainOrUndrain(),
  recovery: ({ ledgers }) => ledgers.recover(),
  'write-off'(host) {
    host.ledgers.act({ type: 'write-off', node: SELF, reason: 'gone' })
    if (host.dice.oneIn(3)) host.boot()
    host.after(host.dice.int(60_000), () => host.ledgers.act({ type: 'readmit', node: SELF, reason: 'back' }))
  },
}

import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import type { LedgerView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { createWorld, NAMESPACES, type World } from '../../support/netns.ts'
import { terminate, votersBecome } from '../../support/voters.ts'
import { eventually } from '../../support/wait.ts'
import { fleetOn, hostsOn, lasting, passed, statuses } from '../support.ts'

let box: Sandbox
let world: World
beforeEach(async () => {
  box = await sandbox()
  world = createWorld()
})
afterEach(async () => {
  await box.close()
  world.close()
})

/** Simulates overload for `seconds` by keeping a daemon stopped for 98% of the time. */
async function throttle(daemon: Daemon, seconds: number): Promise<void> {
  for (const end = performance.now() + seconds * 1000; performance.now() < end;) {
    daemon.kill('SIGSTOP')
    await passed(4.9)
    daemon.kill('SIGCONT')
    await passed(0.1)
  }
}

describe.skipIf(lacks(...NAMESPACES))('eight overloaded daemons', () => {
  test('never proposes a smaller voter set while replacing a voter', async () => {
    const daemons = await fleetOn(box, hostsOn(world, world.lan(), 8), { group: 'web' })
    await votersBecome(daemons[0]!, 5)
    const votersAt = async (daemon: Daemon): Promise<Daemon[]> =>
      (await daemon.json<LedgerView>('ledger', 'show', 'web')).voters.map(
        voter => daemons.find(({ name }) => name === voter.name)!,
      )
    const [first, lost] = (await votersAt(daemons[0]!)) as [Daemon, Daemon]
    await terminate(lost)
    await eventually('the voter to fail', async () => (await statuses(first)).get(lost.name) === 'failed', {
      seconds: 90,
      everyMs: 500,
    })
    const logged = daemons.map(daemon => daemon.log().length)

    // Throttle `first` 10 s after the others. In that time the throttled members still look alive, so `first` asks them
    // to replace the lost voter.
    const seconds = lasting(300, 60)
    await first.json('force-leave', lost.name)
    await Promise.all([
      ...daemons.filter(daemon => daemon !== first && daemon !== lost).map(daemon => throttle(daemon, seconds)),
      passed(10).then(() => throttle(first, seconds - 10)),
    ])

    await eventually('the voter to be replaced', async () => !(await votersAt(first)).includes(lost), {
      seconds: 120,
      everyMs: 500,
    })
    expect(
      daemons.flatMap(
        (daemon, at) =>
          daemon
            .log()
            .slice(logged[at])
            .match(/to have [13] voters[^"]*/g) ?? [],
      ),
    ).toEqual([])
    await votersBecome(first, 5)
  }, 900_000)
})

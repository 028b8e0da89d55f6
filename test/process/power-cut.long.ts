import { afterEach, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'
import { expiryOf, invite } from './members/support.ts'

let box: Sandbox
afterEach(() => box?.close())

/** How many members each daemon sees as alive. */
const seen = (daemons: readonly Daemon[]): Promise<number[]> =>
  Promise.all(
    daemons.map(async daemon => {
      const { members } = await daemon.json<{ members: { status: string }[] }>('members')
      return members.filter(({ status }) => status === 'alive').length
    }),
  )

test('a fleet whose invites have expired forms again after a power cut', async () => {
  box = await sandbox()
  const first = await box.start({ name: 'n0', init: true })
  const daemons = [first]
  const tokens = new Map<Daemon, string>()
  for (const name of ['n1', 'n2', 'n3', 'n4']) {
    // The invite expires after 4 s. Startup can take longer, so start the daemon before creating the invite. The join
    // can also take longer, so use a new invite for each attempt.
    const daemon = await box.start({ name })
    await eventually(`${name} to join`, async () => {
      tokens.set(daemon, await invite(first, '4s'))
      return (await daemon.ctl('join', tokens.get(daemon)!)).code === 0
    })
    daemons.push(daemon)
  }
  const restart = (daemon: Daemon) => daemon.restart(tokens.has(daemon) ? { join: [tokens.get(daemon)!] } : {})
  await eventually('all to see all', async () => (await seen(daemons)).every(count => count === 5))
  await Promise.all([...tokens.values()].map(expiryOf))
  for (const daemon of daemons) daemon.kill('SIGKILL')
  await Promise.all(daemons.map(daemon => daemon.exited()))
  // Restart two daemons first, and let them find each other before the rest start.
  const again = await Promise.all(daemons.slice(0, 2).map(restart))
  await eventually('the first two to see each other', async () => (await seen(again)).every(count => count === 2))
  again.push(...(await Promise.all(daemons.slice(2).map(restart))))
  let counts: number[] = []
  await eventually(
    'all to see all again',
    async () => {
      counts = await seen(again)
      return counts.every(count => count === 5)
    },
    { seen: () => counts },
  )
  expect(counts).toEqual([5, 5, 5, 5, 5])
})

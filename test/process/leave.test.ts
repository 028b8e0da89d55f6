import { expect, test } from 'vitest'
import { sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

test('SIGTERM does not interrupt a graceful leave, and fleetctl leave succeeds', async () => {
  const box = await sandbox()
  try {
    const [first, second] = await box.fleet(2)
    const asked = second!.ctl('leave')
    await eventually('leaving', () => second!.log().includes('leaving the fleet'), { everyMs: 5 })
    // Simulate `systemctl stop` in the middle of the leave.
    second!.kill('SIGTERM')
    expect(await second!.exited()).toBe(0)
    expect(await asked).toMatchObject({ code: 0, stdout: 'this node has left the fleet; its daemon is stopping\n' })
    const { members } = await first!.json<{ members: { name: string; status: string }[] }>(
      'members',
      '--status',
      'left',
    )
    expect(members.map(({ name }) => name)).toEqual([second!.name])
  } finally {
    await box.close()
  }
})

test('leaves gracefully when both the terminal and npm deliver the same Ctrl-C', async () => {
  const box = await sandbox()
  try {
    const daemon = await box.start({ name: 'n0', init: true })
    // Send the second SIGINT only after the first is handled, or the kernel would merge the two signals.
    const again = (line: Buffer): void => {
      if (line.includes('leaving the fleet')) daemon.kill('SIGINT')
    }
    for (const output of [daemon.process.stdout!, daemon.process.stderr!]) output.on('data', again)
    daemon.kill('SIGINT')
    expect(await daemon.exited()).toBe(0)
  } finally {
    await box.close()
  }
})

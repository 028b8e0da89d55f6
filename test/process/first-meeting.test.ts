import { test } from 'vitest'
import { sandbox } from '../support/daemons.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

test('a host that restarts before reaching any peer still joins the peers listed in its invite token', async () => {
  const box = await sandbox()
  try {
    const port = await freePort()
    const first = await box.start({ name: 'first', init: true, port })
    const { token } = await first.json<{ token: string }>('invite', '--ttl', '1h')
    first.kill('SIGKILL')
    await first.exited()
    const second = await (await box.start({ name: 'second', join: [token] })).restart()
    await first.restart()
    await eventually('both to be there', async () => {
      const { members } = await second.json<{ members: { status: string }[] }>('members')
      return members.filter(({ status }) => status === 'alive').length === 2
    })
  } finally {
    await box.close()
  }
})

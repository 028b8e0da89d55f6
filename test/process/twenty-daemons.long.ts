import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Daemon, type Sandbox, sandbox } from '../support/daemons.ts'
import { fetchFrom } from '../support/http.ts'
import { eventually } from '../support/wait.ts'

const COUNT = 20

let box: Sandbox
let daemons: Daemon[]

beforeAll(async () => {
  box = await sandbox()
  daemons = await box.fleet(COUNT, () => ({ flags: ['--profile', 'lan'] }))
})
afterAll(() => box?.close())

// Uses the API directly: twenty fleetctl processes per poll would starve the daemons.
const statuses = async ({ socket }: Daemon): Promise<Map<string, string>> => {
  const { status, body } = await fetchFrom(socket, '/v1/members')
  expect(status).toBe(200)
  const { members } = JSON.parse(body) as { members: { name: string; status: string }[] }
  return new Map(members.map(member => [member.name, member.status]))
}

test('twenty daemons joined through one address all see twenty alive members', async () => {
  await eventually(
    'every daemon to see twenty alive',
    async () => {
      for (const daemon of daemons) {
        const seen = [...(await statuses(daemon)).values()]
        if (seen.length !== COUNT || seen.some(status => status !== 'alive')) return false
      }
      return true
    },
    { seconds: 30 },
  )
})

test('a daemon frozen for three seconds does not stay marked as failed', async () => {
  const sleeper = daemons[7]!
  sleeper.kill('SIGSTOP')
  // This sleep is the duration of the fault, not a wait for a condition.
  await new Promise(resolve => setTimeout(resolve, 3_000))
  sleeper.kill('SIGCONT')
  await eventually('everybody to see it alive', async () => {
    for (const daemon of daemons) if ((await statuses(daemon)).get(sleeper.name) !== 'alive') return false
    return true
  })
})

test('all peers mark a killed daemon as failed, and as alive after its restart', async () => {
  const victim = daemons[11]!
  const others = daemons.filter(daemon => daemon !== victim)
  victim.kill('SIGKILL')
  await victim.exited()
  await eventually('all others to see it failed', async () => {
    for (const daemon of others) if ((await statuses(daemon)).get(victim.name) !== 'failed') return false
    return true
  })
  daemons[11] = await victim.restart()
  await eventually('all others to see it alive again', async () => {
    for (const daemon of others) if ((await statuses(daemon)).get(victim.name) !== 'alive') return false
    return true
  })
})

test('all peers mark a daemon that leaves as left, not failed', async () => {
  const leaver = daemons[COUNT - 1]!
  const others = daemons.slice(0, COUNT - 1)
  leaver.kill('SIGINT')
  expect(await leaver.exited()).toBe(0)
  await eventually('all others to see that it left', async () => {
    for (const daemon of others) if ((await statuses(daemon)).get(leaver.name) !== 'left') return false
    return true
  })
})

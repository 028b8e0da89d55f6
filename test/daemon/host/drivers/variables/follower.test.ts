import { expect, test } from 'vitest'
import { VariableFollower } from '../../../../../daemon/host/drivers/variables/follower.ts'
import { DEFAULT_RUN } from '../../../../../daemon/host/drivers/workload.ts'

const [OLD, NEW, VPN] = ['10.0.0.1', '10.0.0.2', '100.64.0.1'] as const

/** Simulates a program's start on a host with the given addresses, of which the first becomes FLEET_ADDRESS. */
async function started(addresses: string[], command = 'serve $FLEET_ADDRESS', recorded?: Record<string, string>) {
  const tags: Record<string, string> = { FLEET_TAG_PORT: '80', FLEET_TAG_PORT_TLS: '443' }
  let usable = addresses
  let now = 0
  const variables = async () => ({ ...tags, FLEET_ADDRESS: usable[0] ?? '127.0.0.1' })
  const follower = new VariableFollower({ variables, usableAddresses: () => usable }, () => now)
  const run = { ...DEFAULT_RUN, command }
  return {
    tags,
    given: await follower.begin(run, recorded),
    restart: async () => (await follower.begin(run)).FLEET_ADDRESS,
    /**
     * Sets the host's addresses to `next` for up to `seconds`, and returns the first action that the follower requests.
     */
    async during(seconds: number, next: string[]) {
      usable = next
      for (const end = now + seconds * 1000; now < end; now += 1000) {
        const change = await follower.check()
        if (change !== undefined) return change.isUnreachable ? 'restart' : 'permit'
      }
      return 'nothing'
    },
  }
}

test.each([[[]], [[OLD]]])(
  'restarts a program once a new host address is stable (earlier addresses: %j)',
  async addresses => {
    const program = await started(addresses)
    expect(await program.during(4, [NEW])).toBe('nothing')
    expect(await program.during(4, [NEW])).toBe('restart')
    expect(await program.restart()).toBe(NEW)
    expect(await program.during(100, [NEW])).toBe('nothing')
  },
)

test('ignores changes to variables that the run settings do not reference', async () => {
  const program = await started([OLD], 'serve $FLEET_TAG_PORT_TLS')
  program.tags.FLEET_TAG_PORT = '81'
  expect(await program.during(100, [NEW])).toBe('nothing')
})

test('does not restart a program when the host loses all its IP addresses', async () => {
  expect(await (await started([OLD])).during(1000, [])).toBe('nothing')
})

test('a program restarted in a network outage keeps its address, or gets loopback if the outage is long', async () => {
  const program = await started([OLD])
  await program.during(20, [])
  expect(await program.restart()).toBe(OLD)
  await program.during(20, [])
  expect(await program.restart()).toBe('127.0.0.1')
})

test('rebinds a program to another network interface only if its current interface stays down', async () => {
  const program = await started([OLD, VPN])
  for (let flap = 0; flap < 5; flap++) {
    expect(await program.during(25, [VPN])).toBe('nothing')
    expect(await program.during(1, [OLD, VPN])).toBe('nothing')
  }
  expect(await program.during(35, [VPN])).toBe('restart')
})

test('a program needs a permit to restart on a new host address, unless the old address is gone', async () => {
  const program = await started([OLD])
  expect(await program.during(100, [NEW, OLD])).toBe('permit')
  expect(await program.during(10, [NEW])).toBe('restart')
})

test('restarts a program left running by the previous daemon if its IP address is gone', async () => {
  const program = await started([NEW], undefined, { FLEET_ADDRESS: OLD })
  expect(program.given).toEqual({ FLEET_ADDRESS: OLD })
  expect(await program.during(35, [NEW])).toBe('restart')
})

test('requests a permit to restart a program when a tag it uses changes, but not when the tag is removed', async () => {
  const program = await started([OLD], 'serve $FLEET_TAG_PORT')
  delete program.tags.FLEET_TAG_PORT
  expect(await program.during(100, [OLD])).toBe('nothing')
  program.tags.FLEET_TAG_PORT = '81'
  expect(await program.during(100, [OLD])).toBe('permit')
})

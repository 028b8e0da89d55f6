import { expect, test } from 'vitest'
import { VariableFollower } from '../../../../../daemon/host/drivers/variables/follower.ts'
import { DEFAULT_RUN } from '../../../../../daemon/host/drivers/workload.ts'

const [OLD, NEW, VPN] = ['10.0.0.1', '10.0.0.2', '100.64.0.1'] as const

/** A program on a host whose best address is the first. */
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
    /** The first thing that is asked for while the host has these addresses. */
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

test.each([[[]], [[OLD]]])('moves from %j to a new lease once that has lasted', async addresses => {
  const program = await started(addresses)
  expect(await program.during(4, [NEW])).toBe('nothing')
  expect(await program.during(4, [NEW])).toBe('restart')
  expect(await program.restart()).toBe(NEW)
  expect(await program.during(100, [NEW])).toBe('nothing')
})

test('ignores variables that the settings do not name', async () => {
  const program = await started([OLD], 'serve $FLEET_TAG_PORT_TLS')
  program.tags.FLEET_TAG_PORT = '81'
  expect(await program.during(100, [NEW])).toBe('nothing')
})

test('never restarts a program to move it to loopback', async () => {
  expect(await (await started([OLD])).during(1000, [])).toBe('nothing')
})

test('gives a new run the lost address at first, and loopback after a long outage', async () => {
  const program = await started([OLD])
  await program.during(20, [])
  expect(await program.restart()).toBe(OLD)
  await program.during(20, [])
  expect(await program.restart()).toBe('127.0.0.1')
})

test('moves to a second interface when the link stays down, but not while it flaps', async () => {
  const program = await started([OLD, VPN])
  for (let flap = 0; flap < 5; flap++) {
    expect(await program.during(25, [VPN])).toBe('nothing')
    expect(await program.during(1, [OLD, VPN])).toBe('nothing')
  }
  expect(await program.during(35, [VPN])).toBe('restart')
})

test('needs a permit while the old address works, and none once it is gone', async () => {
  const program = await started([OLD])
  expect(await program.during(100, [NEW, OLD])).toBe('permit')
  expect(await program.during(10, [NEW])).toBe('restart')
})

test('judges an adopted program by the address that it was started with', async () => {
  const program = await started([NEW], undefined, { FLEET_ADDRESS: OLD })
  expect(program.given).toEqual({ FLEET_ADDRESS: OLD })
  expect(await program.during(35, [NEW])).toBe('restart')
})

test('needs a permit for a changed tag, and keeps running without a removed one', async () => {
  const program = await started([OLD], 'serve $FLEET_TAG_PORT')
  delete program.tags.FLEET_TAG_PORT
  expect(await program.during(100, [OLD])).toBe('nothing')
  program.tags.FLEET_TAG_PORT = '81'
  expect(await program.during(100, [OLD])).toBe('permit')
})

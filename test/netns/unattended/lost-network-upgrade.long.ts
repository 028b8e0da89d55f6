import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { bundleAgent } from '../../../build.mjs'
import type { MemberView } from '../../../protocol/index.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { lanFleet, POLL } from './lan-fleet.ts'

const NEXT = '9.0.0'

async function nextPackage(box) {
  const directory = join(box.dir, 'next')
  mkdirSync(directory)
  writeFileSync(join(directory, 'package.json'), JSON.stringify({ type: 'module', version: NEXT }))
  await bundleAgent(directory, { version: NEXT })
  return directory
}

describe.skipIf(lacks(...NAMESPACES))('network loss during a fleetd upgrade', { timeout: 400_000 }, () => {
  test.each([
    ['before the new fleetd starts', 'exiting so that the launcher starts fleetd'],
    ['while the new fleetd is verified', 'healthy; must stay healthy'],
  ])('a host reverts and retries its first upgrade if it loses the network %s', async (_, moment) => {
    const { box, live, ledger } = await lanFleet(3, [], { hasLauncher: true })
    const directory = await nextPackage(box)
    void live[0].ctl('upgrade', directory, '--min-healthy', '5s', '--deadline', '20s')

    const victim = await eventually('a host to upgrade', () => live.find(each => each.log().includes(moment)), {
      seconds: 120,
      everyMs: 50,
    })
    victim.host.cable('eth0', 'down')
    live.push(...live.splice(live.indexOf(victim), 1))
    await expect.poll(() => victim.log().includes('fleetd now runs from slot (none)'), POLL).toBe(true)
    victim.host.cable('eth0', 'up')

    const outcome = async () => {
      const { phase, denied } = await ledger().catch(() => ({}))
      return denied?.length > 0 ? 'denied' : phase
    }
    await expect.poll(outcome, { ...POLL, timeout: 180_000 }).toMatch(/done|denied/)
    expect(await ledger()).toMatchObject({ phase: 'done', denied: [] })
    const { members } = await live[0].json<{ members: MemberView[] }>('members')
    expect(members.map(({ version }) => version)).toEqual([NEXT, NEXT, NEXT])
  })

  test('fleetctl upgrade exits with 3 and denylists nothing if a host loses the network on every attempt', async () => {
    const { box, live, ledger } = await lanFleet(3, [], { hasLauncher: true })
    const args = ['upgrade', await nextPackage(box), '--min-healthy', '5s', '--deadline', '12s']
    const first = live[0].ctl(...args)
    const countIn = (machine, text) => machine.log().split(text).length - 1
    const flipsOf = machine => countIn(machine, 'exiting so that the launcher starts fleetd from slot')
    const victim = await eventually('a host to upgrade', () => live.find(flipsOf), { seconds: 120, everyMs: 50 })
    const isFollower = victim === live[0]
    live.push(...live.splice(live.indexOf(victim), 1))
    const upgrade = isFollower ? live[0].ctl(...args) : first
    for (const attempt of [1, 2, 3]) {
      await eventually(`attempt ${attempt}`, () => flipsOf(victim) === attempt, { seconds: 120, everyMs: 50 })
      victim.host.cable('eth0', 'down')
      await expect.poll(() => countIn(victim, 'fleetd now runs from slot (none)'), POLL).toBe(attempt)
      victim.host.cable('eth0', 'up')
    }
    expect(await upgrade).toMatchObject({ code: 3 })
    expect(await ledger()).toMatchObject({ phase: 'aborted', denied: [], reason: expect.stringContaining('attempt 3') })
  })
})

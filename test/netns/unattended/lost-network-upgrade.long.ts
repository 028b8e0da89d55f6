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

describe.skipIf(lacks(...NAMESPACES))('a host that loses its network', { timeout: 400_000 }, () => {
  test.each([
    ['before the new fleetd starts', 'exiting so that the launcher starts fleetd'],
    ['while the new fleetd is verified', 'healthy; must stay healthy'],
  ])('in its first upgrade, %s, goes back and tries again', async (_, moment) => {
    const { box, live, ledger } = await lanFleet(3, [], { hasLauncher: true })
    const directory = join(box.dir, 'next')
    mkdirSync(directory)
    writeFileSync(join(directory, 'package.json'), JSON.stringify({ type: 'module', version: NEXT }))
    await bundleAgent(directory, { version: NEXT })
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
})

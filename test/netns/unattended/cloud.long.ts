import { describe, expect, test } from 'vitest'
import { seededRandom } from '../../../protocol/index.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { lasting, passed, statuses } from '../support.ts'
import { lanFleet, POLL, runPrinted, served } from './lan-fleet.ts'

const SLOW = { rollout: { minHealthy: '5s' } }

describe.skipIf(lacks(...NAMESPACES, 'busybox', 'curl'))('cloud hosts', { timeout: 600_000 }, () => {
  test('five hosts converge on the last of several releases while a host is replaced during each', async () => {
    const { live, add, release, reclaimAfter, terminate, firstOn, allServe, ledger } = await lanFleet(5)
    const random = seededRandom(1)
    await reclaimAfter('10s')
    expect(await live[0].ctl(...release('v0'))).toMatchObject({ code: 0 })
    for (const version of FULL ? ['v1', 'v2', 'v3'] : ['v3']) {
      expect(await live[0].ctl(...release(version, SLOW), '--detach')).toMatchObject({ code: 0 })
      const holder = await firstOn(version)
      const victim = version === 'v2' ? random.pick(live.filter(each => each !== holder)) : holder
      terminate(victim)
      const pause = passed(lasting(60, 0))
      if (victim === holder) expect((await ledger()).permits).toMatchObject([{ name: victim.name }])
      await add()
      await expect.poll(ledger, POLL).toMatchObject({ phase: 'done', denied: [] })
      await pause
    }
    await allServe('v3')
    await expect.poll(() => live[0].ctl('doctor'), POLL).toMatchObject({ code: 0 })
  })

  test.runIf(FULL)(
    'rolls back a release, but does not denylist it, after two hosts die while updating to it',
    async () => {
      const { live, release, reclaimAfter, terminate, firstOn, allServe, status, ledger } = await lanFleet(5)
      await reclaimAfter('10s')
      expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
      await live[0].ctl(...release('v2', SLOW), '--detach')
      terminate(await firstOn('v2'))
      terminate(await firstOn('v2'))
      await expect.poll(status, POLL).toMatchObject({ phase: 'rolled-back', cause: { code: 'hosts-lost' } })
      await allServe('v1')
      expect(await ledger()).toMatchObject({ denied: [], permits: [], nextToken: 8 })
    },
  )

  test.runIf(FULL)('a partitioned host whose permit was reclaimed rejoins and catches up', async () => {
    const { live, release, reclaimAfter, firstOn, allServe, ledger } = await lanFleet(3)
    await reclaimAfter('10s')
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    await live[0].ctl(...release('v2', { rollout: { minHealthy: '5s', deadline: '20s' } }), '--detach')
    const victim = await firstOn('v2')
    victim.host.cable('eth0', 'down')
    await expect.poll(ledger, POLL).toMatchObject({ phase: 'done' })
    await expect.poll(() => served(victim), POLL).toBe('v1')
    victim.host.cable('eth0', 'up')
    await allServe('v2')
    expect((await statuses(live[0])).get(victim.name)).toBe('alive')
  })

  test('a permit holder that is no longer in the member list can be written off by name and readmitted', async () => {
    const { live, release, firstOn, allServe, ledger } = await lanFleet(3, ['--reap-after', '10s'])
    const offered = async () =>
      (await live[0].json('services')).services.filter(({ available }) => available).map(({ nodeName }) => nodeName)
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    await live[0].ctl(...release('v2', SLOW), '--detach')
    const victim = await firstOn('v2')
    victim.host.cable('eth0', 'down')
    await expect.poll(async () => (await statuses(live[0])).size, POLL).toBe(2)
    const { stdout } = await live[0].ctl('status')
    expect(stdout).toContain(`write-off ${victim.name} `)
    await runPrinted(live[0], stdout, 'node write-off')
    await expect.poll(ledger, POLL).toMatchObject({ phase: 'done' })
    expect(await live[0].ctl(...release('v3'))).toMatchObject({ code: 0 })

    victim.host.cable('eth0', 'up')
    await victim.restart()
    await expect
      .poll(() => live[0].ctl('doctor'), POLL)
      .toMatchObject({ code: 1, stdout: expect.stringContaining('written off') })
    await expect
      .poll(async () => (await live[0].json('services')).services, POLL)
      .toContainEqual(expect.objectContaining({ nodeName: victim.name, health: 'passing', available: false }))
    expect((await live[0].ctl('status')).stdout).toContain(`fleetctl node readmit ${victim.name}`)
    await runPrinted(live[0], (await live[0].ctl('doctor')).stdout, 'node readmit')
    await allServe('v3')
    await expect.poll(offered, POLL).toHaveLength(3)
    await expect.poll(() => live[0].ctl('doctor'), POLL).toMatchObject({ code: 0 })
  })
})

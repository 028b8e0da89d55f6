import { describe, expect, test } from 'vitest'
import { gate } from '../../process/apps/support.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { lanFleet, POLL, served } from './lan-fleet.ts'

const rollout = { minHealthy: '6s', deadline: '20s' }
const NEEDS_NETWORK = 'grep -q up /sys/class/net/eth0/operstate'

const isVerifyingV2 = machine => machine.log().split('fetching shop:v2').slice(1).join().includes('"state":"verifying"')
const firstToVerifyV2 = live =>
  eventually('a host to verify v2', () => live.find(isVerifyingV2), { seconds: 60, everyMs: 20 })

describe.skipIf(lacks(...NAMESPACES, 'busybox', 'curl'))('network loss during a rollout', () => {
  test.each([
    ['pass', 'true', "the host's checks pass, but its peers did not confirm its health within 20 s"],
    ['need the network', NEEDS_NETWORK, 'the host was cut off from its peers'],
  ])(
    'a host that loses its network during an update rolls back and retries later (its checks %s)',
    async (_, check, reason) => {
      const { live, release, firstOn, allServe, ledger } = await lanFleet(3)
      expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
      await live[0].ctl(...release('v2', { check, rollout: { ...rollout, progressDeadline: '10s' } }), '--detach')
      const victim = await firstOn('v2')
      victim.host.cable('eth0', 'down')
      await expect.poll(() => served(victim), POLL).toBe('v1')
      await expect.poll(ledger, POLL).toMatchObject({ phase: 'paused' })
      victim.host.cable('eth0', 'up')
      await expect.poll(ledger, POLL).toMatchObject({ phase: 'done', denied: [] })
      await allServe('v2')
      expect(victim.log()).toContain(reason)
    },
  )

  test('a rollout still succeeds if a host is frozen until after its health check deadline', async () => {
    const { box, live, release, allServe, ledger } = await lanFleet(3)
    const thawed = gate(box, 'thawed')
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    const check = `sh -c '${thawed.isOpen}'`
    await live[0].ctl(...release('v2', { check, rollout: { ...rollout, progressDeadline: '10s' } }), '--detach')
    const victim = await firstToVerifyV2(live)
    live.push(...live.splice(live.indexOf(victim), 1))
    victim.kill('SIGSTOP')
    await expect.poll(ledger, POLL).toMatchObject({ phase: 'paused' })
    thawed.open()
    victim.kill('SIGCONT')
    await expect.poll(ledger, POLL).toMatchObject({ phase: 'done', denied: [] })
    await allServe('v2')
  })

  test('does not denylist a release if a host is disconnected just before its health check deadline', async () => {
    const { live, release, ledger } = await lanFleet(3)
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    const deploy = release('v2', { check: 'false', rollout: { minHealthy: '100ms', deadline: '1500ms', maxFailed: 1 } })
    const verifier = firstToVerifyV2(live)
    await live[0].ctl(...deploy, '--detach')
    const victim = await verifier
    // Drop packets rather than take the link down, so that the host notices only when a request times out.
    victim.host.drop('iifname eth0')
    live.push(...live.splice(live.indexOf(victim), 1))
    await expect.poll(() => victim.log(), POLL).toContain('not healthy within 1.5 s')
    // Pause the rollout so that the host does not retry the update. A health check that failed then would be blamed on
    // the release.
    expect(await live[0].ctl('rollout', 'pause')).toMatchObject({ code: 0 })
    victim.host.hearAll()
    await expect.poll(ledger, POLL).toMatchObject({ permits: [] })
    expect(await ledger()).toMatchObject({ phase: 'paused', denied: [] })
  })

  test('the rollout does not fail if a host loses its network after updating', async () => {
    const { live, release, firstOn, allServe, ledger, status } = await lanFleet(3)
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    await live[0].ctl(...release('v2', { check: NEEDS_NETWORK, rollout: { minHealthy: '20s' } }), '--detach')
    const victim = await firstOn('v2')
    await expect.poll(status, POLL).toMatchObject({ ok: 1 })
    victim.host.cable('eth0', 'down')
    await expect.poll(status, POLL).toMatchObject({ ok: 2 })
    victim.host.cable('eth0', 'up')
    await expect.poll(ledger, POLL).toMatchObject({ phase: 'done', denied: [] })
    await allServe('v2')
  })

  test('ends the rollout without denylisting a release that always disconnects its host', async () => {
    const { live, release, allServe, ledger } = await lanFleet(3)
    expect(await live[0].ctl(...release('v1'))).toMatchObject({ code: 0 })
    await live[0].ctl(...release('v2', { rollout: { minHealthy: '4s', deadline: '10s' } }), '--detach')
    const cables = setInterval(() => {
      for (const machine of live) machine.host.cable('eth0', served(machine) === 'v2' ? 'down' : 'up')
    }, 500)
    await expect
      .poll(ledger, { ...POLL, timeout: 240_000 })
      .toMatchObject({
        phase: 'rolled-back',
        denied: [],
        reason: expect.stringContaining('attempt 3'),
      })
      .finally(() => clearInterval(cables))
    await allServe('v1')
  })
})

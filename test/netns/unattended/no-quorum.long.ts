import { expect, test } from 'vitest'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { lanFleet, POLL } from './lan-fleet.ts'

test.skipIf(lacks(...NAMESPACES, 'busybox', 'curl'))(
  'without a quorum, commands list the voters and report whether the rollout continues',
  async () => {
    const { live, release, allServe, ledger } = await lanFleet(3)
    const [here, ...others] = live
    expect(await here.ctl(...release('v1'))).toMatchObject({ code: 0 })
    const following = here.ctl(...release('v2', { rollout: { minHealthy: '5s' } }))
    await expect.poll(ledger, POLL).toMatchObject({ generation: 2 })
    for (const { host } of others) host.cable('eth0', 'down')
    await following.prints('the rollout continues only on hosts that can reach a quorum')
    const commands = [
      release('v3'),
      ['restart', 'shop'],
      ['rollback', 'shop'],
      ['scale', 'shop', '2'],
      ['undeploy', 'shop'],
      ['rollout', 'start', '--layer', 'shop', '--image', 'shop:v1'],
    ]
    for (const [at, result] of (await Promise.all(commands.map(args => here.ctl(...args)))).entries())
      expect(result, commands[at][0]).toMatchObject({
        code: 7,
        stderr: expect.stringMatching(/no rollout was started.*n1/),
      })
    for (const { host } of others) host.cable('eth0', 'up')
    expect(await following).toMatchObject({ code: 0 })
    await allServe('v2')
  },
)

import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { expectExit, webFleet } from '../deploy/fleet.ts'
import { SOON } from '../placement/support.ts'
import { journalApp } from './journal-app.ts'
import { holdersOfNewest, RARELY, succeeds, takeSnapshot } from './support.ts'

test.skipIf(lacks('restic'))(
  'after a rollback to a release without snapshots, an app waits for its host instead of failing over to an old one',
  async () => {
    const box = await sandbox()
    const hosts = await webFleet(box, 3)
    onTestFinished(() => {
      for (const host of hosts) host.kill('SIGCONT')
      return box.close()
    })
    const app = await journalApp(box, hosts, 'notes')
    const placement = { replicas: 1, hosts: ['n1', 'n2'] }
    expectExit(await app.deploy({ placement }), 0)
    expectExit(await app.deploy({ placement: { ...placement, failover: '10s' }, data: RARELY }), 0)
    await takeSnapshot(hosts[0], 'notes')
    await expect.poll(() => holdersOfNewest(hosts[0], 'notes'), SOON).toHaveLength(3)
    await app.underLoad(() => succeeds(hosts[0], 'rollback', 'notes'))

    const [from] = await app.serving()
    hosts[from!]!.kill('SIGSTOP')
    const outcome = () => /cannot take over notes: [^"]*|notes failed over/.exec(hosts[3 - from!]!.log())?.[0]
    await expect.poll(outcome, SOON).toBeDefined()
    expect(outcome()).toContain('takes no snapshots')
    hosts[from!]!.kill('SIGCONT')
    await app.isWholeOn(from!)
  },
)

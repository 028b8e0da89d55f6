import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { freePort } from '../../support/ports.ts'
import { addressOf, deploy, expectExit, LONG_ENOUGH_TO_FAIL, PATIENT, webFleet, writeFiles } from '../deploy/fleet.ts'
import { appView } from '../placement/support.ts'
import { POLL } from './support.ts'

test.skipIf(lacks('etcd'))(
  'etcd needs the at-once strategy for its first deploy, and keeps its data through a rolling update',
  async () => {
    const box = await sandbox()
    onTestFinished(() => box.close())
    const hosts = await webFleet(box, 3)
    const [clientPort, peerPort] = [await freePort(), await freePort()]
    const [clientUrl, peerUrl] = [clientPort, peerPort].map(port => `http://\${FLEET_ADDRESS}:${port}`)
    const run = {
      command: ['etcd'],
      env: {
        ETCD_NAME: `\${FLEET_NODE_NAME}`,
        ETCD_DATA_DIR: `\${FLEET_DATA}/etcd`,
        ETCD_LISTEN_CLIENT_URLS: clientUrl,
        ETCD_ADVERTISE_CLIENT_URLS: clientUrl,
        ETCD_LISTEN_PEER_URLS: peerUrl,
        ETCD_INITIAL_ADVERTISE_PEER_URLS: peerUrl,
        ETCD_INITIAL_CLUSTER: hosts.map(({ name }, at) => `${name}=http://${addressOf(at)}:${peerPort}`).join(),
      },
      checks: [{ http: `${clientUrl}/health`, interval: '500ms', timeout: '3s' }],
    }
    const release = (version: string, rollout: object, ...flags: string[]) =>
      deploy(hosts[0], writeFiles(join(box.dir, 'etcd'), { version }), { name: 'etcd', run, rollout }, ...flags)
    async function kv(host: number, operation: string, request: object) {
      const url = `http://${addressOf(host)}:${clientPort}/v3/kv/${operation}`
      return (await fetch(url, { method: 'POST', body: JSON.stringify(request) })).json()
    }

    const alone = await release('v1', LONG_ENOUGH_TO_FAIL)
    expectExit(alone, 1)
    expect(alone.stderr).toContain('so etcd is stopped')

    expectExit(await release('v1', { ...PATIENT, strategy: 'at-once' }, '--force'), 0)
    await expect.poll(() => appView(hosts[0], 'etcd'), POLL).toMatchObject({ onTarget: 3, healthy: 3, rollout: null })
    const entry = { key: btoa('order'), value: btoa('42') }
    await kv(0, 'put', entry)

    expectExit(await release('v2', PATIENT), 0)
    await expect.poll(() => kv(2, 'range', { key: entry.key }), POLL).toMatchObject({ kvs: [entry] })
  },
)

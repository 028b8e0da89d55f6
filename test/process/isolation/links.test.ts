import { execFileSync } from 'node:child_process'
import { chmodSync, linkSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import type { EvidenceList, EvidenceView } from '../../../protocol/index.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, IMPATIENT, webFleet, writeFiles } from '../deploy/fleet.ts'

const NOBODY = { uid: 65534, gid: 65534 }
const SECRET = 'only root may read this'

describe.skipIf(lacks('root'))('a root daemon with links that an app has planted', () => {
  let box: Sandbox
  let host: Daemon
  /** A directory that only root can enter. */
  let vault: string

  const asApp = (script: string, cwd: string): void => void execFileSync('/bin/sh', ['-ec', script], { ...NOBODY, cwd })
  const slotOf = (app: string): string => join(host.dir, 'layers', app, 'slots/a')

  /** Deploys an app with the directories `private` and `private/inner`, both owned by the user that the app runs as. */
  async function deployWithPrivateFiles(name: string, run: object = {}): Promise<void> {
    const source = writeFiles(join(box.dir, name), { 'private/inner/key': 'the key of the app' })
    for (const path of ['private', 'private/inner']) chmodSync(join(source, path), 0o700)
    expectExit(await deploy(host, source, { name, run: { command: 'exec sleep 600', ...run } }), 0)
  }

  async function evidenceAfterScan(app: string): Promise<Record<string, string>> {
    expectExit(await host.ctl('drift', '--scan'), 1)
    const { digest } = await eventually('evidence', async () =>
      (await host.json<EvidenceList>('evidence', 'list')).evidence.find(({ layer }) => layer === app),
    )
    const { evidence } = await host.json<EvidenceView>('evidence', 'get', digest)
    const { differences } = evidence.drift!
    return Object.fromEntries(differences.map(({ path, what, content }) => [path, `${what} ${atob(content ?? '')}`]))
  }

  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
    vault = writeFiles(join(box.dir, 'vault'), { key: SECRET, linked: SECRET })
    for (const name of ['key', 'linked']) chmodSync(join(vault, name), 0o600)
    chmodSync(vault, 0o700)
  })
  afterAll(() => box.close())

  it("drift evidence does not expose root's files if an app replaces a directory with a symlink to them", async () => {
    await deployWithPrivateFiles('swapped')
    asApp(`chmod u+w . inner; rm -r inner; ln -s ${vault} inner; echo mine >added`, join(slotOf('swapped'), 'private'))
    expect(await evidenceAfterScan('swapped')).toMatchObject({
      'private/added': 'extra mine\n',
      'private/inner': 'type ',
      'private/inner/key': 'missing ',
    })
    expect(readFileSync(join(vault, 'key'), 'utf8')).toBe(SECRET)
  })

  // The test creates hard links as root, to simulate what the app itself could do if fs.protected_hardlinks were off.
  it('a drift report omits the content of a hard link to a file owned by root', async () => {
    await deployWithPrivateFiles('linked')
    linkSync(join(vault, 'linked'), join(slotOf('linked'), 'private/added'))
    expect(await evidenceAfterScan('linked')).toEqual({ 'private/added': 'extra ' })
  })

  it('does not chown a hard link to a root-owned file when the app restarts', async () => {
    await deployWithPrivateFiles('restarted', { writable: ['cache'] })
    linkSync(join(vault, 'linked'), join(slotOf('restarted'), 'cache/added'))
    expectExit(await host.ctl('restart', 'restarted', '--min-healthy', '200ms'), 0)
    expect(statSync(join(vault, 'linked')).uid).toBe(0)
  })

  it("does not follow a symlink from a health check's CA path to a root-owned file", async () => {
    const run = {
      command: `ln -s ${vault}/key $FLEET_DATA/ca.pem; exec sleep 600`,
      checks: [{ http: 'https://127.0.0.1:1/', tls: { ca: '${FLEET_DATA}/ca.pem' }, interval: '100ms' }],
    }
    const file = { name: 'checked', run, rollout: { ...IMPATIENT, deadline: '5s' } }
    const { stdout, stderr } = await deploy(host, writeFiles(join(box.dir, 'checked'), {}), file)
    expect(stdout + stderr).toContain("the path is a symbolic link that points outside the app's directories")
  })
})

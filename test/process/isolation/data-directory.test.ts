import { execFileSync, spawn } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { join, relative } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { newRunName } from '../../../daemon/host/drivers/process/unrecorded-run.ts'
import { type Daemon, type Sandbox, sandbox } from '../../support/daemons.ts'
import { lacks } from '../../support/needs.ts'
import { eventually } from '../../support/wait.ts'
import { deploy, expectExit, webFleet, writeFiles } from '../deploy/fleet.ts'

/** The user nobody, which stands in for another app on the same host. */
const NOBODY = { uid: 65534, gid: 65534 }

describe.skipIf(lacks('root'))("a root daemon's data directory", () => {
  let box: Sandbox
  let host: Daemon

  const pidOfApp = (): number => Number(readFileSync(join(host.dir, 'data/shop/pid'), 'utf8'))

  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
    const run = {
      user: 'daemon',
      env: { MODE: 'live' },
      command: 'echo started; echo $$ >$FLEET_DATA/pid; exec sleep 600',
    }
    expectExit(await deploy(host, writeFiles(join(box.dir, 'shop'), { page: 'public' }), { name: 'shop', run }), 0)
    expectExit(await host.ctl('restart', 'shop', '--min-healthy', '200ms'), 0)
    expectExit(await host.ctl('event', 'ping'), 0)
    expectExit(await host.ctl('invite'), 0)
  })
  afterAll(() => box.close())

  it("other users can read only an image's public files, and can write nothing", () => {
    const paths = readdirSync(host.dir, { recursive: true, encoding: 'utf8' }).map(path => join(host.dir, path))
    const passing = (test: string): string[] =>
      execFileSync('/bin/sh', ['-c', `for f; do if ${test}; then echo "$f"; fi; done`, 'sh', ...paths], NOBODY)
        .toString()
        .split('\n')
        .flatMap(path => (path === '' ? [] : relative(host.dir, path)))
    expect(passing('[ -w "$f" ]')).toEqual([])
    const readable = passing('[ -r "$f" ] && [ ! -d "$f" ]')
    expect(readable).toContain('layers/shop/slots/a/page')
    expect(readable.filter(path => !path.startsWith('layers/shop/slots/'))).toEqual([])
  })

  it("a restarted daemon starts a dead app again even if another user's process poses as that app", async () => {
    const before = pidOfApp()
    host.kill('SIGKILL')
    await host.exited()
    process.kill(before, 'SIGKILL')
    const layer = join(host.dir, 'layers/shop')
    const env = { FLEET_RUN: newRunName(layer) }
    spawn('/bin/sleep', ['600'], { ...NOBODY, cwd: join(layer, 'slots/a'), env, detached: true, stdio: 'ignore' })
    host = await host.restart()
    await eventually('the app to start again', () => ![0, before].includes(pidOfApp()))
  })
})

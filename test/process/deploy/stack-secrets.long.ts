import { execFile, execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { type CtlResult, type Daemon, FLEETCTL, type Sandbox, sandbox } from '../../support/daemons.ts'
import { runFleetctl } from '../../support/fleetctl.ts'
import { useEngineHost } from './engine-host.ts'
import { webFleet, writeFiles } from './fleet.ts'
import { type Fleetctl, outputOf, programApp, refusalOf } from './stack-support.ts'

describe("a stack's secrets", () => {
  let box: Sandbox
  let host: Daemon
  beforeAll(async () => {
    box = await sandbox()
    ;[host] = await webFleet(box, 1)
  })
  afterAll(() => box?.close())

  const connection = (): string[] => ['--api', `unix:${host.socket}`, '--key', box.operatorKey]
  const operator: Fleetctl = (...args) => runFleetctl([...connection(), ...args], { env: { HOME: box.dir } })
  const envFile = (text: string): string => join(writeFiles(box.dir, { 'test.env': text }), 'test.env')

  const app = programApp(() => box.dir)

  test('import stores 256 secrets, skips unchanged ones, and stores nothing from a bad file', async () => {
    const lines = Array.from({ length: 254 }, (_, at) => `S${at}=value-${at}`).join('\n')
    const file = envFile(`${lines}\nEMPTY=\nLINES="one\ntwo"\n`)
    expect(await outputOf(operator('secret', 'import', file, '--stack', 'big'))).toContain('set 256 of 256 secrets')
    const again = await outputOf(
      operator('secret', 'import', envFile('S0=value-0\nS1=hunter2\nNEW=x'), '--stack', 'big'),
    )
    expect(again).toContain('  added: NEW\n  changed: S1\n  unchanged: S0\n')
    for (const bad of ['OK=1\nBAD="hunter2', 'OK=1\nhunter2 !', `OK=1\nBAD=${'hunter2'.repeat(10_000)}`]) {
      const refusal = await refusalOf(operator('secret', 'import', envFile(bad), '--stack', 'big'))
      expect(refusal).toContain('test.env:2')
      expect(refusal).not.toContain('hunter2')
    }
    expect(await outputOf(operator('secret', 'list', '--stack', 'big'))).not.toContain('big/OK')
  })

  test("a release gets 256 secrets under their own names, the stack's before the group's", async () => {
    await outputOf(operator('secret', 'import', envFile('S0=of-the-group\nSHARED=shared-value'), '--no-stack'))
    const secrets = [...Array.from({ length: 253 }, (_, at) => `S${at}`), 'EMPTY', 'SHARED']
    const script = 'echo "$$S0 $$S252 $$SHARED [$$EMPTY] $$(env | grep -c -e ^LINES -e _SECRET_) $$1"; exec sleep 600'
    const run = {
      network: 'host',
      secrets,
      unredacted: ['S0', 'LINES'],
      command: ['sh', '-c', script, 'sh', '${secret:LINES}'],
    }
    const limited = app('big', 'web', run, { interpolate: true, groupSecrets: [] })
    expect(await refusalOf(operator('deploy', limited))).toContain('has no secret big/SHARED')
    await outputOf(operator('deploy', app('big', 'web', run, { interpolate: true })))
    expect(await outputOf(operator('logs', 'big-web'))).toMatch(/value-0 \[redacted\] \[redacted\] \[\] 0 one\n.*two\n/)
    expect(await refusalOf(operator('secret', 'rm', 'big/S252'))).toContain('used by the current release of big-web')
  })

  test("in the directory of a Compose file, a secret is the project's once the fleet knows its stack", async () => {
    const cwd = writeFiles(join(box.dir, 'blog'), { 'compose.yaml': 'services: { web: { image: "x:${TAG:?}" } }' })
    const set = (...args: string[]): Promise<CtlResult> =>
      new Promise(done => {
        const command = [FLEETCTL, ...connection(), 'secret', 'set', ...args]
        execFile(process.execPath, command, { cwd }, (error, stdout, stderr) =>
          done({ code: Number(error?.code ?? 0), stdout, stderr }),
        ).stdin!.end('some-value')
      })
    for (const name of ['SHARED', 'AS_BEFORE'])
      expect(await set(name)).toMatchObject({
        stdout: expect.stringContaining(`set secret ${name} in group`),
        stderr: expect.stringContaining('add --stack blog'),
      })
    await outputOf(set('blog/FIRST'))
    expect(await outputOf(set('TOKEN'))).toContain('set secret blog/TOKEN')
    expect(await refusalOf(set('SHARED'))).toContain('add --stack blog')
    expect(await outputOf(set('SHARED', '--no-stack'))).toContain('set secret SHARED')
    writeFileSync(join(cwd, 'deploy.web.yaml'), '')
    expect(await outputOf(set('CONVERTED'))).toContain('set secret CONVERTED')
  })
})

describe.each(['podman', 'docker'] as const)('with %s', kind => {
  const engine = useEngineHost(kind)

  test('a value of several lines reaches a variable of any usual name, and an exec check', async () => {
    const host = engine.daemon()
    const file = join(writeFiles(host.dir, { 'test.env': 'MOTD="one\\ntwo\\n"\nEMPTY=\n' }), 'test.env')
    await outputOf(host.ctl('secret', 'import', file))
    const run = {
      secrets: ['MOTD', 'EMPTY'],
      checks: [{ exec: 'test "${#MOTD}" = 8', interval: '500ms', timeout: '20s' }],
    }
    await outputOf(engine.deploy('app', { script: 'printf %s "$MOTD[${EMPTY-unset}]" >/state/seen', run }))
    expect(await engine.state('app', 'seen')).toBe('one\ntwo\n[]')
    await outputOf(host.ctl('undeploy', 'app'))
    if (kind === 'podman') expect(execFileSync('podman', ['secret', 'ls', '--quiet'], { encoding: 'utf8' })).toBe('')
  })
})

import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { userInfo } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { type Daemon, FLEETCTL, fleetctl, type Sandbox, sandbox } from '../../../support/daemons.ts'
import { lacks } from '../../../support/needs.ts'
import { freePort } from '../../../support/ports.ts'
import { eventually } from '../../../support/wait.ts'

const SSHD = '/usr/sbin/sshd'
const SSH = '/usr/bin/ssh'

function commandLineOf(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8')
  } catch {
    return ''
  }
}

describe.skipIf(lacks(SSHD, SSH))('--api ssh:// through a real sshd', () => {
  let box: Sandbox
  let daemon: Daemon
  let sshd: ChildProcess
  let log = ''
  let env: NodeJS.ProcessEnv
  const file = (name: string): string => join(box.dir, name)
  const logins = (): number => log.match(/Accepted publickey/g)?.length ?? 0
  const flags = (host = 'alpha'): string[] => ['--api', `ssh://${host}${daemon.socket}`, '--key', box.operatorKey]
  /** Lists this test's ssh and relay processes, identified by the test directory in their command lines. */
  const running = (): string[] =>
    readdirSync('/proc')
      .filter(pid => /^\d+$/.test(pid))
      .map(commandLineOf)
      .filter(line => line.includes(box.dir) && line.includes('http2'))

  beforeAll(async () => {
    box = await sandbox()
    daemon = await box.start({ name: 'alpha', init: true })
    const port = await freePort()
    for (const key of ['host', 'user']) execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', file(key)])
    writeFileSync(
      file('sshd_config'),
      `ListenAddress 127.0.0.1:${port}\nHostKey ${file('host')}\nAuthorizedKeysFile ${file('user.pub')}\nPidFile none
       StrictModes no\nPasswordAuthentication no\nSetEnv PATH=${dirname(process.execPath)}:/usr/bin:/bin\n`,
    )
    writeFileSync(file('known_hosts'), `alpha ${readFileSync(file('host.pub'), 'utf8')}`)
    writeFileSync(
      file('ssh_config'),
      `Host alpha\nHostKeyAlias alpha\nHost *\nHostName 127.0.0.1\nPort ${port}\nUser ${userInfo().username}
       IdentityFile ${file('user')}\nIdentityAgent none\nUserKnownHostsFile ${file('known_hosts')}
       StrictHostKeyChecking yes\nRequestTTY force\nRemoteCommand top\n`,
    )
    // ssh ignores HOME, so a wrapper passes the configuration file.
    mkdirSync(file('bin'))
    writeFileSync(file('bin/ssh'), `#!/bin/sh\nexec ${SSH} -F ${file('ssh_config')} "$@"\n`, { mode: 0o755 })
    env = { HOME: box.dir, PATH: `${file('bin')}:${process.env.PATH}` }
    // When run as root, sshd needs this empty directory, which its systemd unit normally creates.
    if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true, mode: 0o755 })
    sshd = spawn(SSHD, ['-D', '-e', '-f', file('sshd_config')], { stdio: ['ignore', 'ignore', 'pipe'] })
    sshd.stderr!.on('data', chunk => (log += String(chunk)))
    await eventually('sshd to listen', () => log.includes('Server listening'), { seen: () => log })
  })
  afterAll(async () => {
    sshd?.kill()
    await box.close()
  })

  test('a multi-request upload uses one SSH login and leaves no processes behind', async () => {
    mkdirSync(file('app'))
    writeFileSync(file('app/data'), randomBytes(24 * 1024 * 1024))
    const before = logins()
    const built = await fleetctl([...flags(), 'image', 'build', file('app'), '--name', 'app', '--version', '1'], env)
    expect(built, built.stderr).toMatchObject({ code: 0 })
    expect(logins() - before).toBe(1)
    expect((await daemon.ctl('image', 'list')).stdout).toContain('app')
    await eventually('ssh and the relay to end', () => running().length === 0)
  })

  test('a stream delivers events as they happen, and ssh ends when fleetctl is killed', async () => {
    const follow = spawn(process.execPath, [FLEETCTL, ...flags(), 'events', '--follow'], { env })
    let seen = ''
    follow.stdout.on('data', chunk => (seen += String(chunk)))
    try {
      for (const name of ['first', 'second']) {
        await daemon.ctl('event', name)
        await eventually(`the ${name} event`, () => seen.includes(name))
      }
      expect(running()).not.toEqual([])
    } finally {
      follow.kill('SIGKILL')
    }
    await eventually('ssh and the relay to end', () => running().length === 0)
  })

  test('a context gives up on a silent host long before the usual timeout, and the next command skips it', async () => {
    let attempts = 0
    const silent = createServer(socket => {
      attempts += 1
      socket.resume()
    }).listen(0, '127.0.0.1')
    onTestFinished(() => void silent.close())
    await once(silent, 'listening')
    const { port } = silent.address() as AddressInfo
    await fleetctl(['context', 'add', 'both', '--api', `ssh://silent:${port}`], env)
    await fleetctl(['context', 'add-host', 'both', '--api', `ssh://alpha${daemon.socket}`], env)
    for (const cause of ['timed out', 'in the last few minutes']) {
      const result = await fleetctl(['--context', 'both', '--timeout', '15s', 'members'], env)
      expect(result).toMatchObject({ code: 0, stderr: expect.stringContaining(cause) })
    }
    expect(attempts).toBe(1)
  })

  test("an unknown host key is refused with ssh's own message", async () => {
    const { code, stderr } = await fleetctl([...flags('stranger'), 'members'], env)
    expect(stderr).toMatch(/ssh to stranger failed: .*Host key verification failed/)
    expect(code).toBe(8)
  })
})

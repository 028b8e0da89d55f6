import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { buffer } from 'node:stream/consumers'
import { beforeAll, describe, expect, test } from 'vitest'
import { hostProgram, PODMAN_NEEDS, run } from '../../support/containers.ts'
import { FLEETCTL } from '../../support/daemons.ts'
import { DOCKER_NEEDS } from '../../support/docker.ts'
import { FULL } from '../../support/full.ts'
import { lacks } from '../../support/needs.ts'
import { openPty } from '../../support/pty.ts'
import { POLL } from '../apps/support.ts'
import { ENGINE_KINDS, useEngineHost } from './engine-host.ts'
import { expectExit } from './fleet.ts'

const KINDS = FULL ? ENGINE_KINDS : (["podman's socket"] as const)

/** Returns a command that nothing else on this machine runs, and a function that counts its processes. */
function sleeper() {
  const command = `sleep ${100_000 + randomBytes(3).readUIntBE(0, 3)}`
  return { command, count: async () => Number(await run('pgrep', '-fc', `^${command}`).catch(() => 0)) }
}

for (const kind of KINDS)
  describe.skipIf(lacks(...(kind.startsWith('podman') ? PODMAN_NEEDS : DOCKER_NEEDS)))(kind, () => {
    const host = useEngineHost(kind)
    const argv = (app: string, ...command: string[]): string[] => [
      ...[FLEETCTL, '--api', `unix:${host.daemon().socket}`, '--key', host.operatorKey()],
      ...['exec', app, '--', ...command],
    ]
    const start = (app: string, ...command: string[]) => spawn(process.execPath, argv(app, ...command))

    beforeAll(async () => {
      const files = { ...hostProgram('/bin/dash'), 'bin/sh': { link: 'dash' } }
      const run = {
        writable: ['tmp'],
        env: { MODE: 'live' },
        stopTimeout: '1s',
        checks: [{ exec: 'test -e /tmp/mine' }],
      }
      expectExit(await host.deploy('shop', { script: 'echo own >/tmp/mine', files, run, config: { User: 'app' } }), 0)
    })

    test("exec runs in the app's container as its user, and passes bytes and the exit code on", async () => {
      const child = start('shop', 'sh', '-c', 'echo $(id -u) $MODE $(cat /tmp/mine) >&2; cat; exit 42')
      // Ctrl-P Ctrl-Q is the engines' key for detaching.
      const input = Buffer.concat([Buffer.from('\x10\x11\r\n'), randomBytes(1024 * 1024), Buffer.alloc(512)])
      child.stdin.end(input)
      const [output, errors, [code]] = await Promise.all([
        buffer(child.stdout),
        buffer(child.stderr),
        once(child, 'close'),
      ])
      expect({ isSame: output.equals(input), errors: `${errors}`, code }).toEqual({
        isSame: true,
        errors: '1234 live own\n',
        code: 42,
      })
    })

    test('killing fleetctl ends a command that has dropped its environment and ignores SIGTERM', async () => {
      const { command, count } = sleeper()
      const child = start('shop', 'env', '-i', '/bin/sh', '-c', `trap '' TERM; ${command} & ${command}`)
      await expect.poll(count, POLL).toBe(2)
      child.kill('SIGKILL')
      await expect.poll(count, POLL).toBe(0)
      expect((await host.daemon().ctl('exec', 'shop', '--', 'cat', '/tmp/mine')).stdout).toBe('own\n')
    })

    test('exec gives a shell a terminal, with its size and Ctrl-C', async () => {
      const pty = openPty(`${process.execPath} ${argv('shop', 'sh').join(' ')}; echo "exit $?"`, { columns: 100 })
      await pty.until(/\$ $/)
      pty.type(
        'until [ "$(busybox stty size)" = "40 100" ]; do sleep 0.1; done; sh -c \'echo "$TERM"!; exec sleep 3600\'\r',
      )
      await pty.until(/xterm\S*!/)
      pty.type('\x03')
      await pty.until(/\$ $/)
      pty.type('exit 5\r')
      await pty.ended()
      expect(pty.text()).toMatch(/exit 5\r?\n.*exit 5/s)
    })

    test.runIf(FULL)('a missing program is reported as a shell would', async () => {
      const result = await host.daemon().ctl('exec', 'shop', '--', 'bash')
      expect(result).toMatchObject({ code: 127, stderr: expect.stringContaining('bash: not found') })
    })

    test.runIf(FULL)('in an image without a shell, the command runs, and ends with fleetctl', async () => {
      const { command, count } = sleeper()
      expectExit(await host.deploy('bare', { files: { 'bin/.wh.sh': '' } }), 0)
      expect((await host.daemon().ctl('exec', 'bare', '--', '/bin/sh', '-c', ':')).code).toBeGreaterThan(125)
      const child = start('bare', ...command.split(' '))
      await expect.poll(count, POLL).toBe(1)
      child.kill('SIGKILL')
      await expect.poll(count, POLL).toBe(0)
    })

    test.runIf(FULL)('killing the daemon ends the command, and leaves the container running', async () => {
      const { command, count } = sleeper()
      start('shop', ...command.split(' '))
      await expect.poll(count, POLL).toBe(1)
      host.daemon().kill('SIGKILL')
      await expect.poll(count, POLL).toBe(0)
      await host.restartDaemon()
      await expect
        .poll(async () => (await host.daemon().ctl('exec', 'shop', '--', 'cat', '/tmp/mine')).stdout, POLL)
        .toBe('own\n')
    })
  })

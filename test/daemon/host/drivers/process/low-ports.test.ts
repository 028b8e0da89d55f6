import { spawnSync } from 'node:child_process'
import { describe, expect, test } from 'vitest'
import { canGrantLowPorts, withLowPorts } from '../../../../../daemon/host/drivers/process/low-ports.ts'
import { canRun } from '../../../../support/containers.ts'

const NOBODY = { uid: 65534, gid: 65534 }

function runAsNobody(command: string[], env: Record<string, string> = {}): { stdout: string; stderr: string } {
  const launch = withLowPorts({ command, env }, NOBODY)
  return spawnSync(launch.command[0]!, launch.command.slice(1), { env: launch.env, cwd: '/', encoding: 'utf8' })
}

test('no variable of a release takes effect while setpriv is root, and no value is in an argument', () => {
  const { command, env } = withLowPorts({ command: ['/app'], env: { LD_PRELOAD: 'own.so', KEY: 'hunter2' } }, NOBODY)
  expect(Object.keys(env)).toEqual(['FLEET_ENV_0', 'FLEET_ENV_1'])
  expect(command.join(' ')).not.toMatch(/own\.so|hunter2/)
})

describe.skipIf(!canRun('low ports', ['setpriv'], { asRoot: true }))('a program with low ports', () => {
  test('runs as its user with that one capability, and cannot gain more', async () => {
    expect(await canGrantLowPorts(NOBODY)).toBe(true)
    const { stdout } = runAsNobody(['/bin/cat', '/proc/self/status'])
    for (const ids of ['Uid', 'Gid']) expect(stdout).toContain(`${ids}:\t65534\t65534\t65534\t65534\n`)
    for (const set of ['Prm', 'Eff', 'Amb']) expect(stdout).toContain(`Cap${set}:\t0000000000000400\n`)
    expect(stdout).toMatch(/^Groups:\s*$/m)
    expect(stdout).toContain('NoNewPrivs:\t1\n')
  })

  test('gets exactly its variables, whatever they contain', () => {
    const env = { '-u': 'x', 'a.b': '', TEXT: `two  words\n"quoted" \\c # \${FLEET_ENV_0} $HOME é`, FLEET_ENV_1: 'own' }
    const expected = Object.entries(env).map(([name, value]) => `${name}=${value}\0`)
    expect(runAsNobody(['/usr/bin/env', '-0'], env).stdout).toBe(expected.join(''))
  })
})

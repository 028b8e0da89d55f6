import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { describe, expect, onTestFinished, test } from 'vitest'
import { remoteCommand } from '../../../../cli/connection/ssh/command.ts'
import { lacks } from '../../../support/needs.ts'
import { standInWorld } from './stand-in.ts'

const ARGUMENTS = [
  '',
  "it's",
  'a\nb\n',
  '!! !$ !x',
  '\\ \\\\ \\c \\0041\\',
  '"$HOME" `id` %s *',
  'é😀',
  "'!".repeat(900),
]

for (const shell of ['sh', 'bash', 'zsh', 'tcsh', 'fish'])
  describe.skipIf(lacks(shell))(`login shell ${shell}`, () => {
    function worldOf() {
      const world = standInWorld()
      onTestFinished(world.close)
      return world
    }

    test('passes arguments and stdin to a remote script unchanged', () => {
      const command = remoteCommand('for each; do\n  printf "<%s>" "$each"\ndone\ncat', ARGUMENTS)
      const env = { PATH: process.env.PATH, HOME: worldOf().dir }
      const output = execFileSync(shell, ['-c', command], { env, input: 'input', encoding: 'utf8' })
      expect(output).toBe(`${ARGUMENTS.map(each => `<${each}>`).join('')}input`)
    })

    if (shell === 'tcsh' || shell === 'fish')
      test('host add succeeds and saves a working ssh:// context', async () => {
        const world = worldOf()
        await world.host('alpha')
        const env = { LOGIN_SHELL: shell }
        const flags = ['--key', join(world.dir, 'key'), '--package', world.deb('1.0.0')]
        expect(await world.ctl(['host', 'add', 'alpha', ...flags], env)).toMatchObject({ code: 0 })
        expect(await world.ctl(['members'], env)).toMatchObject({ code: 0, stdout: expect.stringContaining('alive') })
      })
  })

import { mkdir, writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { wantedBy } from '../../../cli/completion/wanted.ts'
import { createProgram } from '../../../cli/program.ts'
import { member } from '../../daemon/api/http/fake/index.ts'
import { lacks } from '../../support/needs.ts'
import { openPty } from '../../support/pty.ts'
import { type Bench, bench, FLEETCTL } from '../support.ts'

describe('completion candidates', () => {
  const wanted = (...line: string[]) => {
    const { words, ...rest } = wantedBy(
      createProgram('1', line, async () => undefined),
      line,
    )
    return { ...rest, words: words.map(({ word }) => word) }
  }

  test.each([
    [['memb'], ['members']],
    [['image', 'unp'], ['unpin']],
    [
      ['rollout', 'start', '--strategy', ''],
      ['rolling', 'canary', 'waves', 'surge', 'at-once'],
    ],
    [['rollout', 'start', '--strategy=c'], ['canary']],
    [['members', '--sta'], ['--status']],
    [['members', '--form'], ['--format']],
    [['members', '--format', 'j'], ['json']],
    [['--api', 'unix:/x', 'memb'], ['members']],
    [
      ['completion', ''],
      ['bash', 'zsh', 'fish'],
    ],
    [['members', '--status', 'fai'], ['failed']],
    [['version', ''], []],
  ])('completes %j to %j', (line, words) => expect(wanted(...line).words).toEqual(words))

  test.each([
    [['node', 'write-off', 'g'], { live: 'node', typed: 'g' }],
    [['rtt', 'alpha', ''], { live: 'node' }],
    [['rtt', 'alpha', 'beta', ''], { words: [], files: false }],
    [['image', 'inspect', ''], { live: 'image' }],
    [['rollout', 'start', '--image=shop:'], { live: 'image', before: '--image=', typed: 'shop:' }],
    [['rollout', 'undo', '--group', 'web', '--to', ''], { live: 'generation', given: { group: 'web' } }],
    [['members', '--zone', ''], { live: 'zone' }],
    [['services', 'w'], { live: 'service' }],
    [['image', 'build', 'di'], { files: true }],
    [['image', 'export', 'shop:v1', '-o', ''], { files: true }],
    [['revoke', '--', '-g'], { live: 'node' }],
    [['event', 'deploy', ''], { words: [], files: false }],
  ])('decides which kind of value to complete for the arguments %j: %j', (line, what) =>
    expect(wanted(...line)).toMatchObject(what),
  )
})

const SHELLS = ['bash', 'zsh', 'fish'] as const

describe('completion in real shells', () => {
  let ctl: Bench
  let env: NodeJS.ProcessEnv
  beforeAll(async () => {
    ctl = await bench()
    const fake = await ctl.claimed()
    fake.members = [member('gamma-1'), member('gamma-2'), member('$(reboot)')]
    await fake.handlers['POST /v1/images/build'](
      { body: { path: '/srv/shop', name: 'shop', version: 'v1', kind: 'tree', labels: {}, provenance: {} } },
      async () => undefined,
      AbortSignal.timeout(1_000),
    )
    const bin = join(ctl.dir, 'path')
    await mkdir(bin)
    await writeFile(join(bin, 'fleetctl'), `#!/bin/sh\nexec "${process.execPath}" "${FLEETCTL}" "$@"\n`, {
      mode: 0o755,
    })
    env = { PATH: [bin, process.env.PATH].join(delimiter), HOME: ctl.dir, FLEETCTL_API: ctl.address }
  })
  afterAll(() => ctl.close())

  const START = {
    bash: { shell: 'bash --norc --noprofile -i', load: 'source <(fleetctl completion bash)' },
    zsh: { shell: 'zsh -f -i', load: 'source <(fleetctl completion zsh)' },
    fish: { shell: 'fish --no-config --private -i', load: 'fleetctl completion fish | source' },
  }

  test.each(SHELLS.filter(shell => !lacks(shell)))(
    '%s completes commands and flags, and fetches image and member names from the daemon',
    async shell => {
      const pty = openPty(START[shell].shell, { env, columns: 120 })
      try {
        await pty.until(/[$%#>]\s*$/)
        pty.type(`${START[shell].load}; echo load'ed'\n`)
        await pty.until(/loaded\s/)
        pty.type('fleetctl image insp\tsho\t--form\tjson\n')
        expect(await pty.until(/"endorsers"[^\n]*\n/)).toContain('"version":"v1"')
        // A member name with shell metacharacters must not be offered as a completion.
        pty.type('fleetctl why \t\t\t')
        expect(await pty.until(/gamma-2/)).not.toMatch(/reboot/)
      } finally {
        pty.close()
      }
    },
  )
})

import { execFileSync, spawnSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { parse } from 'yaml'
import { makeDeb, ownArchitecture } from '../../packaging/deb.ts'
import { downloadFromMirror, installFromMirror, put } from '../packaging/debian-host.ts'
import { bootDebian, DEBIAN_NEEDS } from '../support/debian.ts'
import { FULL } from '../support/full.ts'
import { office } from '../support/hosts.ts'
import { ability, lacks } from '../support/needs.ts'
import { eventually } from '../support/wait.ts'
import { follow } from './follow.ts'
import { fencesOf } from './read.ts'
import { mustType, needsOf, setUp, setupOf } from './setup.ts'

// Checks the files of two guides with the programs that are made for that, and runs the commands in those files.

const read = (page: string): string => readFileSync(resolve(import.meta.dirname, '../..', page), 'utf8')
const blockOf = (page: string, wanted: string): string =>
  fencesOf(read(page)).find(({ language }) => language === wanted)!.body

let dir: string
beforeAll(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-automation-'))
})
afterAll(() => rmSync(dir, { recursive: true, force: true }))

/** Runs a checker on a file without any network, because cloud-init could otherwise ask this machine's cloud for data. */
function check(command: readonly string[], content: string): { code: number | null; output: string } {
  const file = join(dir, 'checked.yaml')
  writeFileSync(file, content)
  const { status, stdout, stderr } = spawnSync('unshare', ['--net', ...command, file], { cwd: dir, encoding: 'utf8' })
  return { code: status, output: stdout + stderr }
}

describe('cloud-init', { timeout: 600_000 }, () => {
  const GUIDE = 'docs/guides/cloud-init.md'
  const userData = blockOf(GUIDE, 'yaml')
  const modules = ability("cloud-init's Python modules", '/usr/bin/python3 -c "import jinja2, jsonpatch, jsonschema"')

  test.skipIf(lacks('root', 'unshare', 'apt-get', modules))('cloud-init accepts the user data', () => {
    // The package is only unpacked, since installing it would enable its units on this machine.
    execFileSync('apt-get', ['-qq', 'download', 'cloud-init'], { cwd: dir, stdio: 'pipe' })
    execFileSync('dpkg-deb', ['--extract', readdirSync(dir).find(name => name.startsWith('cloud-init_'))!, 'root'], {
      cwd: dir,
    })
    const cloudInit = ['env', 'PYTHONPATH=root/usr/lib/python3/dist-packages', 'root/usr/bin/cloud-init']
    const schema = [...cloudInit, 'schema', '--config-file']
    expect(check(schema, userData)).toEqual({ code: 0, output: expect.stringContaining('Valid cloud-config') })
    expect(check(schema, userData.replace('"0600"', '0600'))).toEqual({
      code: 1,
      output: expect.stringContaining('permissions'),
    })
  })

  test.skipIf(!FULL || lacks(...DEBIAN_NEEDS))(
    'a host that applies the user data joins, and restarts with its used token',
    async () => {
      const deb = await makeDeb({ version: '0.4.0', architecture: ownArchitecture(), out: dir })
      const debian = await bootDebian()
      onTestFinished(debian.close)
      copyFileSync(deb, join(debian.root, 'root/fleetd.deb'))
      // The guest has no network, so the fleet's first member runs there too, from an unpacked package.
      debian.run('dpkg-deb', '--extract', '/root/fleetd.deb', '/opt/first')
      const first = 'env FLEETD_DATA_DIR=/var/lib/first /opt/first/usr/bin'
      await debian.shell(
        `systemd-run --setenv=HOME=/root ${first}/fleetd --name first --listen 127.0.0.1:7000 --web off --init`,
      )
      const invite = blockOf(GUIDE, 'sh').trim()
      const token = await eventually(
        'an invite',
        async () => /fleet1\.\S+/.exec(await debian.shell(`${first}/${invite}`))?.[0],
      )

      const filledIn = userData
        .replace('TOKEN', token)
        .replace('CHECKSUM', createHash('sha256').update(readFileSync(deb)).digest('hex'))
        .replace('https://downloads.example.com', 'file:///root')
      const {
        packages,
        write_files: [settings],
        runcmd,
      } = parse(filledIn)
      installFromMirror(debian, ...packages)
      downloadFromMirror(debian, 'nftables', 'conntrack', 'iproute2', 'wireguard-tools', 'wireguard-go')
      put(debian, settings.path, settings.content, Number.parseInt(settings.permissions, 8))
      await debian.shell(`unset DEBIAN_FRONTEND\n${runcmd.join('\n')}`)

      const untilMember = async (): Promise<void> => {
        const members = () => debian.attempt('fleetctl', 'members').output
        const seen = () => members() + debian.run('journalctl', '-u', 'fleetd', '-n', '20')
        await eventually(
          'the host to join',
          () => / alive .* web /.test(members()) && /^first .* alive /m.test(members()),
          { seen },
        )
        expect(debian.run('cat', settings.path)).toBe(settings.content)
      }
      await untilMember()
      debian.run('systemctl', 'restart', 'fleetd')
      await untilMember()
    },
  )
})

describe('GitHub Actions', () => {
  const GUIDE = 'docs/guides/github-actions.md'
  const workflow = blockOf(GUIDE, 'yaml')
  const ci = read('docs/guides/ci.md')

  test.skipIf(lacks('root', 'unshare', 'actionlint', 'shellcheck'))('actionlint accepts the workflow', () => {
    expect(check(['actionlint'], workflow)).toEqual({ code: 0, output: '' })
    expect(check(['actionlint'], workflow.replace('secrets.', 'secret.')).code).toBe(1)
  })

  test.skipIf(lacks(...needsOf(setupOf(ci)!)))(
    "the workflow's step deploys with what the guide has stored",
    async () => {
      const hosts = await office(['web1'])
      onTestFinished(hosts.close)
      const host = hosts.computers.get('web1')!
      await setUp(hosts, setupOf(ci)!)
      // Stands in for GitHub's client: `gh KIND set NAME --env ENVIRONMENT [--body VALUE]`.
      writeFileSync(join(host.home, 'gh'), '#!/bin/sh\n{ [ -n "$7" ] && echo "$7" || cat; } > "$5.$1.$3"\n', {
        mode: 0o755,
      })
      await follow(`${ci}\n${read(GUIDE).replaceAll(/^gh /gm, './gh ')}`, hosts.computers)

      const { environment, steps } = parse(workflow).jobs.deploy
      const { run, env } = steps.at(-1)
      const variables = Object.entries<string>(env).map(([name, value]) => {
        const [, context, key] = /^\$\{\{ (\w+)\.(\w+) \}\}$/.exec(value)!
        return `${name}="$(cat ${environment}.${{ secrets: 'secret', vars: 'variable' }[context!]}.${key})"`
      })
      writeFileSync(join(host.home, 'step'), run)
      const runner = `env HOME=/var/tmp GITHUB_SHA=${'0123456789'.repeat(4)} ${variables.join(' ')} bash -e step`
      expect(await mustType(host, `echo pushed > site/index.html; ${runner}`)).toContain(
        'site:012345678901 runs on 1 host',
      )
      expect(await mustType(host, runner)).toContain('nothing to do')
    },
  )
})

import { chownSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { stringify } from 'yaml'
import { bundleAgent } from '../../build.mjs'
import { type CtlResult, type Daemon, type DaemonOptions, type Sandbox, sandbox } from '../support/daemons.ts'
import { eventually } from '../support/wait.ts'

// Tests the release-related findings of `fleetctl doctor` on real daemons. The tests run in order.

const NOBODY = 65_534

let box: Sandbox
let first: Daemon
let token: string

beforeAll(async () => {
  box = await sandbox()
  first = await box.start({ name: 'first', init: true, group: 'web' })
  token = (await first.json<{ token: string }>('invite')).token
  const project = join(box.dir, 'shop')
  mkdirSync(project)
  writeFileSync(join(project, 'index.html'), 'shop')
  const file = { name: 'shop', source: '.', run: { command: ['sleep', '3600'] }, rollout: { minHealthy: '100ms' } }
  writeFileSync(join(project, 'deploy.yaml'), stringify(file))
  expect(await first.ctl('deploy', project, '--group', 'web')).toMatchObject({ code: 0 })
})
afterAll(() => box?.close())

function findingOf(daemon: Daemon, check: string): Promise<string> {
  let printed: CtlResult | undefined
  return eventually(
    `doctor to report ${check}`,
    async () => {
      printed = await daemon.ctl('--format', 'json', 'doctor')
      const { findings } = JSON.parse(printed.stdout) as { findings: { check: string; what: string }[] }
      return findings.find(finding => finding.check === check)?.what
    },
    { seconds: 25, everyMs: 300, seen: () => printed },
  )
}

/**
 * If the tests run as root, returns options that run a daemon as the user `nobody`. That daemon runs from a copy of
 * fleetd, because the checkout may be in a home directory that `nobody` cannot read.
 */
async function unprivileged(name: string): Promise<Partial<DaemonOptions>> {
  if (process.getuid!() !== 0) return {}
  const copy = join(box.dir, 'agent')
  await bundleAgent(copy)
  writeFileSync(join(copy, 'package.json'), '{ "type": "module" }')
  mkdirSync(join(box.dir, name), { mode: 0o700 })
  chownSync(join(box.dir, name), NOBODY, NOBODY)
  return {
    program: join(copy, 'fleetd.js'),
    within: ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, '--clear-groups'],
  }
}

test('warns that apps of a non-root daemon can access its key and API socket', async () => {
  const plain = await box.start({ name: 'plain', group: 'web', join: [token], ...(await unprivileged('plain')) })
  expect(await findingOf(plain, 'isolation')).toMatch(
    /\(shop\) run as the same user as fleetd, .*plain\/node\.key, use its API socket/,
  )
})

test('doctor reports a host that runs with --no-releases, and layer settings that are not yet applied', async () => {
  const layers = (seconds: string) => ({ own: { driver: 'process', command: ['sleep', seconds], stopTimeout: '1s' } })
  const closed = await box.start({
    name: 'closed',
    group: 'web',
    join: [token],
    flags: ['--no-releases'],
    layers: layers('3600'),
  })
  expect(await findingOf(first, 'releases')).toMatch(
    /^closed does not run app shop of group web: the host has releases turned off/,
  )

  await first.json('image', 'build', join(box.dir, 'shop'), '--name', 'own', '--version', '1')
  const rollout = ['rollout', 'start', '--layer', 'own', '--image', 'own:1', '--min-healthy', '100ms']
  expect(await first.ctl(...rollout)).toMatchObject({ code: 0 })
  await closed.restart({ layers: layers('7200') })
  expect(await findingOf(first, 'settings')).toMatch(/layer own have changed in the configuration of closed/)
})

// Tests what only a process shows. They run the built dist/fleetctl.js.
import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { build } from 'esbuild'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { ROOT } from '../../packaging/project.ts'
import { FleetError } from '../../protocol/index.ts'
import type { Run } from '../support/fleetctl.ts'
import { type Bench, bench, FLEETCTL } from './support.ts'

let ctl: Bench
beforeAll(async () => {
  ctl = await bench()
  await ctl.claimed()
})
afterAll(() => ctl.close())

const start = (...args: string[]): ChildProcessWithoutNullStreams =>
  spawn(process.execPath, [FLEETCTL, ...args], { env: ctl.env })

async function runProcess(...args: string[]): Promise<Run> {
  const child = start(...args)
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')])
  return { code, stdout, stderr }
}

test('prints the version of its build', async () => {
  const { version } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
  expect(await runProcess('--version')).toEqual({ code: 0, stdout: `${version}\n`, stderr: '' })
})

test("exits with the command's exit code, and prints the error on standard error", async () => {
  ctl.fake.failNext = new FleetError('conflict', 'because')
  expect(await runProcess('members')).toEqual({ code: 6, stdout: '', stderr: 'fleetctl: members: because\n' })
})

test('exits after --timeout although the request is still open', async () => {
  let release = (): void => undefined
  ctl.fake.hang = new Promise<void>(done => {
    release = done
  })
  const { code } = await runProcess('members', '--timeout', '150ms')
  release()
  expect(code).toBe(9)
})

test.each(['SIGINT', 'SIGTERM'] as const)('exits with 130 on %s', async signal => {
  const child = start('members', '--watch')
  await once(child.stdout, 'data')
  child.kill(signal)
  expect(await once(child, 'close')).toEqual([130, null])
})

test('exits quietly with 0 if the reader of its output has gone', async () => {
  const child = start('members')
  child.stdout.destroy()
  expect(await Promise.all([text(child.stderr), once(child, 'close')])).toEqual(['', [0, null]])
})

/** Returns the source files that fleetctl loads before it knows the command: the entry point and its static imports. */
async function loadedAtStart(): Promise<string[]> {
  const { metafile } = await build({
    entryPoints: { fleetctl: 'cli/main.ts' },
    outdir: 'bundle',
    bundle: true,
    splitting: true,
    format: 'esm',
    platform: 'node',
    metafile: true,
    write: false,
    absWorkingDir: ROOT,
  })
  // A set's iteration includes the entries that are added meanwhile.
  const loaded = new Set(['bundle/fleetctl.js'])
  for (const name of loaded)
    for (const { path, kind } of metafile.outputs[name]!.imports)
      if (kind === 'import-statement' && path in metafile.outputs) loaded.add(path)
  return [...loaded].flatMap(name => Object.keys(metafile.outputs[name]!.inputs))
}

test('loads signing and validation modules lazily', async () => {
  const inputs = await loadedAtStart()
  expect(inputs).toContain('cli/nodes/members.ts')
  expect(inputs.filter(input => /zod|yaml|msgpackr|multiformats|cli\/input\/checked/.test(input))).toEqual([])
  const actions = inputs.filter(input => /^cli\/(images|nodes|rollouts|trust)\/(?!.*commands\.ts)/.test(input))
  expect(actions.sort()).toEqual([
    'cli/images/store.ts',
    'cli/nodes/drift/show.ts',
    'cli/nodes/find.ts',
    'cli/nodes/health.ts',
    'cli/nodes/members-table.ts',
    'cli/nodes/members.ts',
    'cli/rollouts/find.ts',
    'cli/rollouts/follow.ts',
    'cli/rollouts/host-stages.ts',
    'cli/rollouts/legacy/one-rollout.ts',
    'cli/rollouts/placement-query.ts',
    'cli/rollouts/quorum-watch.ts',
    'cli/rollouts/quorum.ts',
    'cli/rollouts/reasons.ts',
    'cli/rollouts/status.ts',
    'cli/trust/audit/log.ts',
    'cli/trust/keys/source.ts',
  ])
})

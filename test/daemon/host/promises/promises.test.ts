import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import pino from 'pino'
import { afterEach, beforeEach, expect, test } from 'vitest'
import type { NewAuditEntry } from '../../../../daemon/cluster/audit/index.ts'
import {
  createHostPromises,
  type HostPromises,
  promisesOf,
  promisesSchema,
} from '../../../../daemon/host/promises/index.ts'
import { encode, FleetError, type Millis } from '../../../../protocol/index.ts'
import { eventually } from '../../../support/wait.ts'
import { member } from '../handlers/support.ts'

let dir: string
let running: HostPromises[]
beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), 'promises-test-'))
  running = []
})
afterEach(async () => {
  for (const each of running) await each.stop()
  await rm(dir, { recursive: true, force: true })
})

/**
 * Starts a host with one host promise (a check plus a repair) named `it`. The check passes while the file `well`
 * exists.
 */
async function host(
  repair: string | object,
  change: { disk?: 'full'; kept?: Uint8Array; config?: object; suspended?: string } = {},
) {
  const notes: NewAuditEntry[] = []
  const taints: string[] = []
  const state = { suspended: change.suspended ?? null, file: change.kept, written: 0 }
  const promises = await createHostPromises({
    config: promisesSchema.parse({
      it: { exec: `test -e ${dir}/well`, interval: '20ms', timeout: '10s', failures: 1, repair, ...change.config },
    }),
    store: {
      readFile: async () => state.file,
      async writeDurably(_, bytes) {
        if (change.disk === 'full') throw new FleetError('no-space', 'no space left')
        state.file = bytes
        state.written += 1
      },
    },
    suspended: () => state.suspended,
    replace: async (layer, reason) => void taints.push(`${layer}: ${reason}`),
    setting: { cwd: dir, env: {} },
    audit: {
      note: note => void notes.push(note),
      // Write flushed audit entries to a file, so that a repair script can see which were flushed before it started.
      flushed: async () => writeFileSync(join(dir, 'audit'), notes.map(({ text }) => text).join('\n')),
    },
    onChange: () => undefined,
    now: () => Date.now() as Millis,
    log: pino({ level: 'silent' }),
  })
  running.push(promises)
  // Follow the daemon's startup order: layers report their state before the host promises start.
  promises.reconsider()
  promises.start()
  const told = (kind: string): string[] => notes.filter(note => note.kind === kind).map(({ text }) => text)
  return {
    promises,
    state,
    notes,
    taints,
    told,
    reaches: (what: string) => eventually(what, () => promises.states()![0]!.state === what),
  }
}
const well = (): void => writeFileSync(join(dir, 'well'), '')

test('writes an audit entry before a repair runs, and another with its result and output', async () => {
  well()
  const { promises, state, notes, told, reaches } = await host(`cp audit seen; echo mended it; touch well`)
  await reaches('kept')
  rmSync(join(dir, 'well'))
  await eventually('the repair to have ended', () => told('repair').length === 2)
  await reaches('kept')
  expect(readFileSync(join(dir, 'seen'), 'utf8')).toMatch(
    /repair attempt 1 of 3 for promise it started \(check exec: .*\): cp audit seen/,
  )
  expect(notes.at(-1)).toMatchObject({
    text: 'repair attempt 1 of 3 for promise it finished: exit 0: mended it',
    detail: { promise: 'it', state: 'ok', output: 'mended it' },
  })
  expect([promises.repairs(), state.written > 0]).toEqual([1, true])
})

test('runs a repair even when the disk is full', async () => {
  const { reaches } = await host('touch well', { disk: 'full' })
  await reaches('kept')
})

test('suspends a promise until an image is installed in its layer', async () => {
  const { promises, state, notes, reaches } = await host('true', { suspended: 'nothing is installed in layer app yet' })
  expect(promises.states()).toMatchObject([{ state: 'suspended', reason: 'nothing is installed in layer app yet' }])
  state.suspended = null
  promises.reconsider()
  await reaches('broken')
  expect(notes[0]!.text).toMatch(/^promise it is broken/)
})

test('kills a running repair command when the host is taken out of service or fleetd stops', async () => {
  const lasting = 'echo $$ > pid; sleep 600 & sleep 600'
  const { promises, state, told } = await host(lasting)
  const begun = (): Promise<unknown> => eventually('the repair to run', () => existsSync(join(dir, 'pid')))
  await begun()
  state.suspended = 'layer app is being replaced'
  promises.reconsider()
  await eventually('it to be broken off', () => told('repair').length === 2)
  expect(told('repair')[1]).toBe('repair attempt 1 of 3 for promise it was cancelled: layer app is being replaced')
  expect(promises.states()).toMatchObject([{ state: 'suspended', reason: 'layer app is being replaced' }])
  const group = Number(readFileSync(join(dir, 'pid'), 'utf8'))
  await eventually('nothing of it to run', () => {
    try {
      process.kill(-group, 0)
      return false
    } catch {
      return true
    }
  })
  rmSync(join(dir, 'pid'))

  const other = await host(lasting)
  await begun()
  await other.promises.stop()
  expect(other.told('repair').at(-1)).toBe('repair attempt 1 of 3 for promise it was cancelled: fleetd is stopping')
})

test('taints the layer when all repair attempts fail, and does not retry the repair after a restart', async () => {
  const repair = { run: 'exit 3', attempts: 2, backoff: '10ms' }
  const config = { layer: 'app', replace: true }
  const { promises, state, taints, told } = await host(repair, { config })
  await eventually('the slot to be marked', () => taints.length > 0)
  expect(taints).toEqual([expect.stringMatching(/^app: promise it is broken: check exec: .*; 2 repairs did not help$/)])
  expect(told('repair').at(-1)).toBe('repair attempt 2 of 2 for promise it finished: exit 3')
  await promises.stop()
  const next = await host(repair, { config, kept: state.file! })
  await next.reaches('broken')
  expect([next.taints, next.notes]).toEqual([[], []])
})

test('discards saved state in an unknown format', async () => {
  well()
  const { reaches } = await host('true', { kept: encode({ it: { format: 7 } }) })
  await reaches('kept')
})

test('refuses to set the status of a host check that is unknown or is not a TTL check', async () => {
  const { promises } = await host('true')
  expect(() => promises.report('it', null)).toThrow(/has its own check/)
  expect(() => promises.report('other', null)).toThrow('no promise (host check) named other; its promises are: it')
})

test('a promise must have exactly one type of check, and must name a layer if "replace" is set', () => {
  const of = (it: object) => promisesSchema.safeParse({ it })
  expect(of({ tcp: '127.0.0.1:80', repair: 'true' }).data?.it?.repair).toEqual({
    run: 'true',
    timeout: 60_000,
    attempts: 3,
    backoff: 10_000,
  })
  for (const wrong of [{}, { ttl: '1h', exec: 'true' }, { exec: 'true', replace: true }, { ttl: '1h', port: 80 }])
    expect(of(wrong).success).toBe(false)
})

test("reports the results of a failed node's promise checks as unknown", () => {
  const promises = [{ name: 'it', state: 'kept', reason: '', kept: 995 }] as const
  const seen = promisesOf([
    member('c', { promises, status: 'left' }),
    member('b', { promises, status: 'failed' }),
    member('a', { promises }),
  ])
  expect(seen).toMatchObject([
    { promise: 'it', nodeName: 'a', state: 'kept', kept: 0.995, brokenAt: null },
    { promise: 'it', nodeName: 'b', state: 'unknown', reason: 'b is failed' },
  ])
})

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterAll, beforeAll, expect, test } from 'vitest'
import {
  type FleetId,
  generateKeyPair,
  type KeyPair,
  type Millis,
  open,
  PLAN,
  type Plan,
  parseKeyFile,
  sign,
} from '../../protocol/index.ts'
import { type Voyage, voyage } from './voyage.ts'

// Tests locally coordinated plans on a device that goes offline.

let at: Voyage
beforeAll(async () => {
  at = await voyage()
})
afterAll(() => at?.box.close())

test('an online device applies a locally coordinated plan, and rolls it back on "rollout undo"', async () => {
  for (const version of ['v1', 'v2']) {
    expect(await at.plan(version)).toMatchObject({ code: 0 })
    expect(await at.reaches(at.shore, 'done')).toMatchObject({ ok: 1, total: 1, permits: [] })
    await at.shows(at.shore, `nav:${version}`)
  }
  await at.shore.json('rollout', 'undo', '--group', 'ships')
  await at.shows(at.shore, 'nav:v1')
  await at.reaches(at.shore, 'rolled-back')
})

test('an offline device rolls back a failed image, and reports it after reconnecting', async () => {
  await at.ship.json('image', 'import', await at.atSea('v3'))
  expect(await at.reaches(at.ship, 'rolled-back')).toMatchObject({
    generation: 3,
    failed: 0,
    reason: expect.stringContaining('cut off from its peers, and not healthy within 5 s'),
  })
  await at.shows(at.ship, 'nav:v1')
  await at.inPort()
  expect(await at.reaches(at.shore, 'rolled-back')).toMatchObject({ generation: 3, failed: 1 })
  expect((await at.plan('v3')).stderr).toContain('nav:v3 failed in group ships before')
})

/**
 * Replaces a bundle's plan. A bundle is a 16-byte header followed by frames, each of which has a type letter, a length
 * and content.
 */
function withPlan(bundle: Buffer, plan: Uint8Array): Buffer {
  let at = 16
  while (bundle.toString('latin1', at, at + 1) !== 'l') at += 5 + bundle.readUInt32BE(at + 1)
  const head = Buffer.from('l\0\0\0\0', 'latin1')
  head.writeUInt32BE(plan.byteLength, 1)
  return Buffer.concat([bundle.subarray(0, at), head, plan, bundle.subarray(at + 5 + bundle.readUInt32BE(at + 1))])
}

/** Preloaded into a daemon to set its clock back by a day. */
const YESTERDAY = `const real = Date
const { now } = real
globalThis.Date = class extends real {
  constructor(...given) { given.length === 0 ? super(now() - 86400000) : super(...given) }
  static now() { return now() - 86400000 }
}
`

test('rejects a forged or expired plan with a reason, even if the clock is set back', async () => {
  const { fleet } = await at.shore.json<{ fleet: FleetId }>('info')
  const file = await at.atSea('v2')
  const changed = join(at.box.dir, 'changed.bundle')
  const bundle = readFileSync(file)
  const body = planIn(bundle, fleet)
  const refuses = async (name: string, change: Partial<Plan>, key: KeyPair, why: string): Promise<void> => {
    const signed = sign(PLAN, fleet, (Date.now() - 60_000) as Millis, { ...body, ...change }, [key])
    writeFileSync(changed, withPlan(bundle, signed.bytes))
    expect(await at.ship.ctl('image', 'import', changed), name).toMatchObject({
      code: 5,
      stderr: expect.stringContaining(why),
    })
  }
  const operator = parseKeyFile(readFileSync(at.box.operatorKey, 'utf8'))
  await refuses('forged', {}, generateKeyPair(), 'not signed by an operator')
  const notAfter = Date.now() as Millis
  await refuses('expired', { notAfter }, operator, 'expired on')

  const clock = join(at.box.dir, 'yesterday.mjs')
  writeFileSync(clock, YESTERDAY)
  at.ship = await at.ship.restart({ within: ['env', `NODE_OPTIONS=--import=${pathToFileURL(clock)}`] })
  await refuses('expired, by a clock that was set back', { notAfter }, operator, 'expired on')
  expect(await at.status(at.ship)).toMatchObject({ generation: 3, phase: 'rolled-back' })

  // An unexpired plan is accepted despite the wrong clock.
  await at.ship.json('image', 'import', file)
  await at.shows(at.ship, 'nav:v2')
})

function planIn(bundle: Buffer, fleet: FleetId): Plan {
  for (let at = 16; ; at += 5 + bundle.readUInt32BE(at + 1))
    if (bundle.toString('latin1', at, at + 1) === 'l')
      return open(PLAN, fleet, Uint8Array.from(bundle.subarray(at + 5, at + 5 + bundle.readUInt32BE(at + 1)))).body
}

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, linkSync, lstatSync, mkdirSync, readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { openPaths, prepareData } from '../../../../../daemon/host/drivers/slots/permissions.ts'
import { chownPrivateFiles, makeWritable } from '../../../../../rollout/index.ts'
import { caseCount } from '../../../../sim/seeds.ts'
import { lacks } from '../../../../support/needs.ts'
import { type Lab, lab } from '../support.ts'

const FILES = Array.from({ length: 300 }, (_, index) => `file-${index}`)
const ROUNDS = caseCount(60)
/** A script that swaps a directory with a symlink every millisecond, so that swaps occur during a directory walk. */
const SWAPPER = `
  const { renameSync, writeSync } = require('fs')
  writeSync(1, 'ready')
  for (;;)
    for (const [away, back] of [['aside', 'link'], ['link', 'aside']]) {
      renameSync('inner', away)
      renameSync(back, 'inner')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)
    }`

describe.skipIf(lacks('root'))("ownership and permission changes in an app's directories", () => {
  let place: Lab
  let slot: string
  let outside: string
  let swapper: ChildProcess | undefined

  const owner = (round: number) => ({ uid: 60_000 + round, gid: 60_000 })
  const stateOutside = (): string[] =>
    ['', ...readdirSync(outside)].map(name => statSync(join(outside, name))).map(({ uid, mode }) => `${uid} ${mode}`)

  beforeEach(() => {
    place = lab()
    ;[slot, outside] = [join(place.directory, 'slot'), join(place.directory, 'outside')]
    for (const directory of [join(slot, 'own/inner'), outside]) {
      mkdirSync(directory, { recursive: true })
      for (const name of FILES) writeFileSync(join(directory, name), '', { mode: 0o400 })
      chmodSync(directory, 0o500)
    }
    symlinkSync(outside, join(slot, 'own/link'))
  })
  afterEach(async () => {
    if (swapper?.kill('SIGKILL')) await once(swapper, 'exit')
    swapper = undefined
    await place.close()
  })

  const changes = {
    'granting write access': (round: number) => openPaths(slot, { writable: ['own'], ignored: [] }, owner(round)),
    'chowning FLEET_DATA': (round: number) => prepareData(slot, owner(round)),
    'chowning private files': (round: number) => chownPrivateFiles(slot, owner(round)),
    'opening a slot for a hotfix': () => makeWritable(slot),
  }

  it.each(Object.entries(changes))('%s changes nothing outside the slot during a symlink race', async (_, change) => {
    const before = stateOutside()
    swapper = spawn(process.execPath, ['-e', SWAPPER], { cwd: join(slot, 'own') })
    await once(swapper.stdout!, 'data')
    for (let round = 0; round < ROUNDS; round++) await change(round).catch(() => undefined)
    expect(swapper.exitCode).toBeNull()
    expect(stateOutside()).toEqual(before)
  })

  it.each(Object.entries(changes))('%s skips a file that is hard-linked outside the slot', async (_, change) => {
    const before = stateOutside()
    linkSync(join(outside, 'file-0'), join(slot, 'own/hard'))
    await change(0)
    expect(stateOutside()).toEqual(before)
    expect(statSync(join(slot, 'own/hard')).uid).toBe(0)
  })

  it('chowns symlinks, hard links and a file with a non-UTF-8 name in FLEET_DATA', async () => {
    const latin1 = Buffer.from(join(slot, 'caf\u00e9'), 'latin1')
    writeFileSync(latin1, '')
    linkSync(join(slot, 'own/inner/file-0'), join(slot, 'own/hard'))
    await prepareData(slot, owner(0))
    for (const path of [slot, latin1, join(slot, 'own/hard'), join(slot, 'own/link')])
      expect(lstatSync(path).uid).toBe(owner(0).uid)
  })
})

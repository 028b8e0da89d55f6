import { type ChildProcess, spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { eventually } from '../../../support/wait.ts'

// Runs the real launcher with shell scripts in place of fleetd. Each script appends its name to the file `ran`.

const LAUNCHER = resolve(import.meta.dirname, '../../../../daemon/host/launcher/fleetd-launcher.sh')

let dir: string
let launcher: ChildProcess | undefined
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-launcher-'))
  mkdirSync(join(dir, 'launch'))
})
afterEach(async () => {
  launcher?.kill('SIGTERM')
  await rm(dir, { recursive: true, force: true })
})

const at = (name: string): string => join(dir, name)
const ran = (): string[] => read('ran').split('\n').slice(0, -1)
function read(name: string): string {
  try {
    return readFileSync(at(name), 'utf8')
  } catch {
    return ''
  }
}

/** Writes an executable that logs its invocation to the file `ran` and then runs the shell code in `then`. */
function program(path: string, then: string): string {
  writeFileSync(at(path), `#!/bin/sh\ncd ${dir}\necho "\${0##*/} $* $FLEET_LAUNCHED" >> ran\n${then}\n`, {
    mode: 0o755,
  })
  return at(path)
}

/** Installs a fake fleetd in a slot. */
function slot(name: string, then: string): void {
  mkdirSync(at(`slots/${name}`), { recursive: true })
  program(`slots/${name}/fleetd`, then)
}

/** The script of a fake fleetd that asks the launcher to switch to the version in slot a. */
const SWITCH = 'echo "60 -" > launch/trial; ln -s ../slots/a/fleetd launch/current; exit 0'

function launch(builtin: string, program = LAUNCHER): Promise<number | null> {
  launcher = spawn(program, [dir, builtin, '--name', 'n0'], { stdio: 'ignore' })
  return new Promise(done => launcher!.once('exit', done))
}

test('passes flags to fleetd and exits with its exit code', async () => {
  expect(await launch(program('first', 'exit 7'))).toBe(7)
  expect(ran()).toEqual(['first --name n0 -'])
})

test('forwards SIGTERM and waits for fleetd to exit', async () => {
  const exit = launch(program('first', 'trap "echo stopped >> ran; exit 0" TERM; echo ready >> ran; sleep 30 & wait'))
  await eventually('it to run', () => ran().includes('ready'), { everyMs: 10 })
  launcher!.kill('SIGTERM')
  expect(await exit).toBe(0)
  expect(ran()).toContain('stopped')
})

test('kills a fleetd that ignores SIGTERM', async () => {
  // Shorten the launcher's stop timeout from 18 s.
  const hurried = readFileSync(LAUNCHER, 'utf8').replace(/^last=\d+$/m, 'last=1')
  writeFileSync(at('hurried'), hurried, { mode: 0o755 })
  const ended = launch(program('deaf', 'trap "" TERM\necho $$ > pid\nwhile :; do sleep 0.1; done'), at('hurried'))
  await eventually('it to run', () => read('pid').endsWith('\n'), { everyMs: 10 })
  launcher!.kill('SIGTERM')
  await ended
  expect(() => process.kill(Number(read('pid')), 0)).toThrow('ESRCH')
})

test('waits past the stop timeout while fleetd is leaving the fleet', async () => {
  const hurried = readFileSync(LAUNCHER, 'utf8').replace(/^last=\d+$/m, 'last=1')
  writeFileSync(at('hurried'), hurried, { mode: 0o755 })
  const leaves = 'trap "" TERM\n: > launch/leaving\necho ready >> ran\nsleep 3\necho done >> ran\nexit 0'
  const ended = launch(program('slow', leaves), at('hurried'))
  await eventually('it to leave', () => ran().includes('ready'), { everyMs: 10 })
  launcher!.kill('SIGTERM')
  expect(await ended).toBe(0)
  expect(ran()).toContain('done')
})

test('does not roll back a new fleetd version that exits after the upgrade is confirmed', async () => {
  slot('a', 'rm launch/trial; exit 3')
  expect(await launch(program('first', SWITCH))).toBe(3)
  expect(ran()).toEqual(['first --name n0 -', 'current --name n0 ../slots/a/fleetd'])
})

test('rolls back a new fleetd that exits three times before the upgrade is confirmed', async () => {
  slot('a', 'exit 1')
  expect(await launch(program('first', `[ -e launch/refused ] && exit 5; ${SWITCH}`))).toBe(5)
  const tried = 'current --name n0 ../slots/a/fleetd'
  expect(ran()).toEqual(['first --name n0 -', tried, tried, tried, 'first --name n0 -'])
  expect(read('launch/refused')).toMatch(/^\.\.\/slots\/a\/fleetd it exited 3 times/)
  expect([read('launch/trial'), read('launch/current')]).toEqual(['', ''])
})

test('kills a new fleetd that does not become healthy in time, and starts the previous version', async () => {
  slot('a', '[ -e launch/refused ] && exit 6; exit 1')
  slot('b', 'exec sleep 60')
  symlinkSync('../slots/b/fleetd', at('launch/current'))
  writeFileSync(at('launch/trial'), '1 ../slots/a/fleetd\n')
  expect(await launch('/bin/false')).toBe(6)
  expect(ran()).toEqual(['current --name n0 ../slots/b/fleetd', 'current --name n0 ../slots/a/fleetd'])
  expect(read('launch/refused')).toMatch(/did not become healthy within 1 s/)
})

test('rolls back an upgrade that is confirmed too late', async () => {
  // The script triggers the launcher's trial timeout itself (SIGUSR1), so the timeout cannot fire before the script has
  // set its SIGTERM trap.
  slot('a', 'trap "rm launch/trial; exit 0" TERM; while :; do kill -USR1 $PPID; sleep 1 & wait; done')
  expect(await launch(program('first', `[ -e launch/refused ] && exit 5; ${SWITCH}`))).toBe(5)
})

test('clears the upgrade marker file if the new fleetd version was never activated', async () => {
  slot('a', 'exit 4')
  symlinkSync('../slots/a/fleetd', at('launch/current'))
  writeFileSync(at('launch/trial'), '60 ../slots/a/fleetd\n')
  expect(await launch('/bin/false')).toBe(4)
  expect(read('launch/trial')).toBe('')
})

import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { createProgram, type Program } from '../../../../../daemon/host/drivers/process/program.ts'
import { RunProcesses } from '../../../../../daemon/host/drivers/process/run-processes.ts'
import { DEFAULT_STOP, type StopMethod } from '../../../../../daemon/host/drivers/process/stop-order.ts'
import { seededRandom } from '../../../../../protocol/index.ts'
import { eventually } from '../../../../support/wait.ts'
import { driverOf, image, type Lab, lab, never, quiet, runningIn, textOf } from '../support.ts'

/** A server that stops its only worker 200 ms after a signal. Both processes log the signals that they receive. */
const SERVER = `
sub note { open my $file, '>>', $ENV{NOTES}; print $file "@_\\n" }
my $name = 'main';
$SIG{$_} = sub { note $name, @_; $stops = 1 } for qw(TERM QUIT);
my $worker = fork;
unless ($worker) { $name = 'worker'; note 'ready'; sleep 1 while 1 }
sleep 1 until $stops;
select undef, undef, undef, 0.2;
kill 'KILL', $worker;
waitpid $worker, 0;
note 'done';
`
/** The stop grace period. It exceeds the test timeout, so a test fails if a stop waits for the whole period. */
const GRACE_MS = 600_000

let place: Lab
let notes: string
beforeEach(() => {
  place = lab()
  notes = join(place.directory, 'notes')
  writeFileSync(join(place.directory, 'server.pl'), SERVER)
})
afterEach(() => place.close())

const open = (): Program =>
  createProgram({
    directory: place.directory,
    random: seededRandom(1),
    log: quiet,
    now: () => performance.now(),
    onChange: () => undefined,
  })
const untilReady = () => eventually('the worker', () => existsSync(notes) && textOf(notes) === 'ready\n')
const noted = (): string[] => textOf(notes).trim().split('\n').slice(1)

async function start(line: string, stopMethod: StopMethod = DEFAULT_STOP): Promise<Program> {
  const program = open()
  const invocation = async () => ({ command: ['/bin/sh', '-c', line], env: { NOTES: notes } })
  await program.start({ cwd: place.directory, stopMethod, invocation })
  await untilReady()
  return program
}

test.each([
  ['is the command', 'exec perl server.pl'],
  ['follows another command', 'cd . && perl server.pl; sleep 600'],
  ['runs in a script with a trap', `bash -c 'trap : TERM; perl server.pl; true'`],
  ['runs under a wrapper that passes no signal on', `exec perl -e 'system "perl server.pl; true"'`],
  ['has a helper that ignores the signal', `(trap '' TERM; exec sleep 600) & perl server.pl`],
])('sends the stop signal to a server but not its workers when the server %s', async (_, line) => {
  await (await start(line)).stop(GRACE_MS)
  expect(noted()).toEqual(['main TERM', 'done'])
  expect(runningIn(place.directory)).toEqual([])
})

test('stopping a program sends SIGTERM to a helper process that has daemonized', async () => {
  const program = await start('(setsid perl server.pl &); exec sleep 600')
  await program.stop(GRACE_MS)
  expect(noted()).toEqual(['main TERM', 'done'])
})

test('with killMode "all", sends the stop signal to both the main process and its workers', async () => {
  await (await start('perl server.pl', { signal: 'SIGQUIT', mode: 'all' })).stop(GRACE_MS)
  expect(noted().sort()).toEqual(['done', 'main QUIT', 'worker QUIT'])
})

test("stops a removed layer's program with its recorded stop signal", async () => {
  await (await start('perl server.pl', { signal: 'SIGQUIT', mode: 'main' })).release()
  await open().endLeftover(GRACE_MS)
  expect(noted()).toEqual(['main QUIT', 'done'])
})

test('uses the configured stopSignal to stop a program that the previous daemon started', async () => {
  const command = `perl ${place.directory}/server.pl`
  const config = { driver: 'process', command, env: { NOTES: notes }, stopSignal: 'quit' }
  const first = driverOf(place.directory, config)
  await first.start()
  await first.stage({ digest: image('v1') }, async () => undefined, never)
  await first.flip(image('v1'), never)
  await untilReady()
  await first.stop({ leaveRunning: true })
  const second = driverOf(place.directory, config)
  await second.start()
  await second.stop({ leaveRunning: false })
  expect(noted()).toEqual(['main QUIT', 'done'])
})

test("sends the stop signal even if finding the program's processes takes longer than the stop timeout", async () => {
  const graceMs = 1_500
  const program = await start('exec perl server.pl')
  const { scan } = RunProcesses.prototype
  const slow = vi.spyOn(RunProcesses.prototype, 'scan').mockImplementation(async function (this: RunProcesses) {
    await sleep(2 * graceMs)
    slow.mockRestore()
    return scan.call(this)
  })
  await program.stop(graceMs)
  expect(noted()[0]).toBe('main TERM')
})

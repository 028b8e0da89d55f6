import { execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdirSync, openSync, readdirSync, readlinkSync, rmSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { colouredName } from '../../../../../daemon/host/drivers/process/colours.ts'
import { processInfo, sendSignal } from '../../../../../daemon/host/drivers/process/process-table.ts'
import { eventually } from '../../../../support/wait.ts'
import { type Lab, lab, quiet, textOf } from '../support.ts'
import { readersOf } from './support.ts'

let place: Lab
beforeEach(() => {
  place = lab()
})
afterEach(() => place.close())

const isRunning = (pid: number) => processInfo(pid)?.hasEnded === false

/** Reloads the module, so that it has a log writer of its own, as a restarted daemon does. */
async function daemon() {
  vi.resetModules()
  const { createProgramLog } = await import('../../../../../daemon/host/drivers/logs/program-log.ts')
  return (name: string, colour: 'blue' | 'green' = 'blue') => {
    const directory = join(place.directory, name)
    mkdirSync(directory, { recursive: true })
    const log = createProgramLog(directory, quiet, colour)
    onTestFinished(log.release)
    const path = join(directory, 'app.log')
    const standIns = () => readersOf(join(directory, colouredName(colour, 'app.pipe')))
    const standIn = () => eventually('a stand-in', async () => (await standIns())[0])
    return {
      log,
      path,
      standIns,
      standIn,
      writer: async () => processInfo(await standIn())!.parent,
      untilLogged: (text: string) => eventually(text, () => textOf(path) === text, { seen: () => textOf(path) }),
      /** Starts a run, and returns a function that prints as the program. */
      async start() {
        const output = await log.open()
        onTestFinished(() => closeSync(output))
        return (text: string) => writeSync(output, text)
      },
      async run(script: string) {
        const output = await log.open()
        const program = spawn('sh', ['-c', script], { cwd: directory, stdio: ['ignore', output, output] })
        closeSync(output)
        return program
      },
    }
  }
}

test('one writer serves all apps, and exits after the last', async () => {
  const app = await daemon()
  const apps = ['a', 'b', 'c'].map(name => ({ name, ...app(name) }))
  const programs = await Promise.all(apps.map(({ name, run }) => run(`echo ${name}; exec sleep 600`)))
  for (const { name, untilLogged } of apps) await untilLogged(`${name}\n`)
  const [writer, ...others] = new Set(await Promise.all(apps.map(({ writer }) => writer())))
  expect(others).toEqual([])
  for (const program of programs) program.kill()
  for (const { log } of apps) await log.close()
  await eventually('the writer to exit', () => !isRunning(writer!))
})

test("a stand-in holds nothing of another app's", async () => {
  const app = await daemon()
  await app('a').start()
  const b = app('b')
  await b.start()
  const descriptors = `/proc/${await b.standIn()}/fd`
  const targets = readdirSync(descriptors).map(fd => readlinkSync(join(descriptors, fd)))
  expect(targets.filter(target => target.startsWith(place.directory))).toContain(join(place.directory, 'b/app.pipe'))
  expect(targets.filter(target => target.startsWith(join(place.directory, 'a')))).toEqual([])
})

test('apps outlive a killed writer, and share the next one', async () => {
  const app = await daemon()
  const [a, b] = [app('a'), app('b')]
  const [printA, printB] = [await a.start(), await b.start()]
  const killed = await a.writer()
  process.kill(killed, 'SIGKILL')
  await eventually('the writer to die', () => !isRunning(killed))
  printA('a\n')
  printB('b\n')
  await Promise.all([a.untilLogged('a\n'), b.untilLogged('b\n')])
  expect(await a.writer()).toBe(await b.writer())
})

test('a writer that stops answering is replaced', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'], shouldAdvanceTime: true })
  onTestFinished(() => void vi.useRealTimers())
  const a = (await daemon())('a')
  const print = await a.start()
  const stuck = await a.writer()
  process.kill(stuck, 'SIGSTOP')
  onTestFinished(() => void sendSignal(stuck, 'SIGKILL'))
  print('one\n')
  vi.advanceTimersByTime(41_000)
  await a.untilLogged('one\n')
})

test("the stop signals of a host's shutdown end neither the writer nor a stand-in", async () => {
  const a = (await daemon())('a')
  const print = await a.start()
  const [writer, standIn] = [await a.writer(), await a.standIn()]
  await a.log.release()
  await eventually('the shell to set its traps', () => /^SigIgn:.*[37bf]$/m.test(textOf(`/proc/${standIn}/status`)))
  for (const pid of [writer, standIn]) for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP']) process.kill(pid, signal)
  print('one\n')
  await a.untilLogged('one\n')
  print('two\n')
  await a.untilLogged('one\ntwo\n')
  expect([writer, standIn].map(isRunning)).toEqual([true, true])
})

test('an app that floods its log, and one whose log hangs, hold up no other', async () => {
  const app = await daemon()
  const [flooding, hanging, other] = [app('flooding'), app('hanging'), app('other')]
  const [printHanging, print] = [await hanging.start(), await other.start()]
  printHanging('first\n')
  await hanging.untilLogged('first\n')
  // Opening a named pipe that nobody reads hangs, as a dead disk does.
  execFileSync('sh', ['-c', 'mkfifo "$0.new" && mv "$0.new" "$0"', hanging.path])
  const threads = `/proc/${await hanging.writer()}/task`
  await eventually('the writer to hang', () => {
    printHanging('more\n')
    return readdirSync(threads).some(id => /wait_for_partner|fifo_open/.test(textOf(join(threads, id, 'wchan'))))
  })
  const flood = await flooding.run(`exec yes ${'x'.repeat(999)}`)
  try {
    await eventually('a rotation', () => statSync(`${flooding.path}.1`).size > 0)
    print('heard\n')
    await other.untilLogged('heard\n')
  } finally {
    flood.kill()
    const reader = openSync(hanging.path, 'r+')
    rmSync(hanging.path)
    closeSync(reader)
  }
  await flooding.log.close()
})

test('no line is lost or reordered when a stand-in is killed and the daemon restarts', async () => {
  const before = (await daemon())('a')
  const program = await before.run(
    'i=0; until [ -e stop ]; do seq $((i + 1)) $((i += 2000)); sleep 0.01; done; echo end $i',
  )
  const [writer, standIn] = [await before.writer(), await before.standIn()]
  process.kill(standIn, 'SIGKILL')
  await eventually('a new stand-in', async () => (await before.standIn()) !== standIn)
  await before.log.release()
  const a = (await daemon())('a')
  await a.log.adopt(program.pid!)
  await eventually('the earlier writer to exit', () => !isRunning(writer))
  const size = statSync(a.path).size
  await eventually('more output', () => statSync(a.path).size > size + 100_000)
  closeSync(openSync(join(place.directory, 'a/stop'), 'w'))
  await eventually('the last line', () => /end \d+\n$/.test(textOf(a.path).slice(-20)))
  const lines = textOf(a.path).trimEnd().split('\n')
  expect(lines.pop()).toBe(`end ${lines.length}`)
  expect(lines.findIndex((line, at) => line !== `${at + 1}`)).toBe(-1)
})

test('a handover waits until the earlier writer has stopped reading', async () => {
  const before = (await daemon())('a')
  const print = await before.start()
  const [writer, standIn] = [await before.writer(), await before.standIn()]
  await before.log.release()
  process.kill(writer, 'SIGSTOP')
  onTestFinished(() => void sendSignal(writer, 'SIGCONT'))
  const after = (await daemon())('a')
  const written = () => /^wchar: .*/m.exec(textOf(`/proc/${standIn}/io`))![0]
  const idle = written()
  await after.log.adopt(process.pid)
  await eventually('the stand-in to pass the request on', () => written() !== idle)
  await after.log.release()
  expect(await after.standIns()).toEqual([standIn])
  await after.log.adopt(process.pid)
  process.kill(writer, 'SIGCONT')
  await eventually('the earlier writer to exit', () => !isRunning(writer))
  print('one\n')
  await after.untilLogged('one\n')
})

test('a line that is unfinished during a trial stays whole across a daemon restart', async () => {
  const before = await daemon()
  const [trial, other] = [before('a', 'green'), before('b')]
  await trial.log.beginTrial()
  const [print] = [await trial.start(), await other.start()]
  print('one\npassword=hun')
  await trial.untilLogged('one\n')
  const writer = await trial.writer()
  await Promise.all([trial.log.release(), other.log.release()])

  const app = await daemon()
  const [adopted, otherAdopted] = [app('a', 'green'), app('b')]
  await adopted.log.adopt(process.pid)
  await otherAdopted.log.adopt(process.pid)
  await eventually("the other app's handover", async () => (await other.writer()) !== writer)
  await adopted.log.endTrial()
  await eventually('the earlier writer to exit', () => !isRunning(writer))
  print('ter2\n')
  await adopted.untilLogged('one\npassword=hunter2\n')
})

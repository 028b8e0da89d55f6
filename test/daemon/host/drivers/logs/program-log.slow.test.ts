import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync, closeSync, openSync, readFileSync, rmSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { withLog } from '../../../../../daemon/host/drivers/logs/log-view.ts'
import { MAX_LOG_BYTES } from '../../../../../daemon/host/drivers/logs/log-writer.ts'
import { createProgramLog, type ProgramLog } from '../../../../../daemon/host/drivers/logs/program-log.ts'
import { eventually } from '../../../../support/wait.ts'
import { type Lab, lab, quiet, textOf } from '../support.ts'
import { readersOf } from './support.ts'

describe("a program's log", () => {
  let place: Lab
  let path: string
  let log: ProgramLog

  beforeEach(() => {
    place = lab()
    path = join(place.directory, 'app.log')
    log = createProgramLog(place.directory, quiet)
  })
  afterEach(async () => {
    await log.close()
    await place.close()
  })

  const untilLogged = (text: string) => eventually(text, () => textOf(path) === text, { seen: () => textOf(path) })
  const writers = () => readersOf(join(place.directory, 'app.pipe'))
  async function run(text: string): Promise<void> {
    const descriptor = await log.open()
    writeSync(descriptor, text)
    closeSync(descriptor)
    await log.close()
    await eventually('the writer to end', async () => (await writers()).length === 0 && textOf(path).endsWith(text))
  }

  it('appends to the log across restarts, starting each run on a new line', async () => {
    for (const text of ['one\n', 'killed in the mid', 'three\n']) await run(text)
    expect(textOf(path)).toBe('one\nkilled in the mid\nthree\n')
  })

  it('rotates an oversized log left by an older fleetd version', async () => {
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES + 1, '\n'))
    await run('new\n')
    expect(textOf(path)).toBe('new\n')
    expect(statSync(`${path}.1`).size).toBe(MAX_LOG_BYTES + 1)
  })

  it('recreates a deleted log file', async () => {
    const descriptor = await log.open()
    writeSync(descriptor, 'old\n')
    await untilLogged('old\n')
    rmSync(path)
    await eventually('a new file', () => writeSync(descriptor, 'new\n') > 0 && textOf(path).startsWith('new\n'))
    closeSync(descriptor)
  })

  it('rotates the log when a program started by a previous daemon writes directly to the file', async () => {
    await run('from a run with a pipe\n')
    const file = openSync(path, 'a')
    const program = spawn('sleep', ['600'], { cwd: place.directory, stdio: ['ignore', file, file] })
    await log.adopt(program.pid!)
    writeSync(file, Buffer.alloc(MAX_LOG_BYTES, 'x'))
    closeSync(file)
    await eventually('the rotation', () => statSync(`${path}.1`).size > MAX_LOG_BYTES && statSync(path).size === 0)
  })

  it('a reader gets correct line numbers while the log is being rotated', async () => {
    const descriptor = await log.open()
    const script = 'BEGIN { for (i = 1; i <= 20000; i++) printf "%-4999d\\n", i }'
    const program = spawn('awk', [script], { stdio: ['ignore', descriptor, 'ignore'] })
    closeSync(descriptor)
    const exited = once(program, 'exit')
    const offsets = new Set<number>()
    while (program.exitCode === null)
      await withLog(path, async view => {
        for (const position of [await view!.seek(0), await view!.seek(view!.current.base)]) {
          const number = (await view!.read(position, position + 5000)).toString()
          if (number.endsWith('\n')) offsets.add(Number(number) - (await view!.linesBefore(position)))
        }
      })
    await exited
    expect([...offsets]).toEqual([1])
    expect(readFileSync(`${path}.1`).length).toBeLessThanOrEqual(MAX_LOG_BYTES)
  })

  it('redacts a secret even if the log tail starts in the middle of the secret', async () => {
    appendFileSync(path, 'token=QWERTY\nZXCVB end\n')
    for (let bytes = 5; bytes < 30; bytes++)
      expect(await log.tail(bytes, text => text.replaceAll('QWERTY\nZXCVB', '***'))).toMatch(/^[^A-Z]* end\n$/)
  })
})

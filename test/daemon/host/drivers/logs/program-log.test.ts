import { appendFileSync, closeSync, mkdirSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createProgramLog, MAX_LOG_BYTES } from '../../../../../daemon/host/drivers/logs/program-log.ts'
import { eventually } from '../../../../support/wait.ts'
import { type Lab, lab, quiet, textOf } from '../support.ts'

describe("a program's log", () => {
  let place: Lab
  let path: string

  beforeEach(() => {
    place = lab()
    path = join(place.directory, 'app.log')
  })
  afterEach(() => place.close())

  it('goes on where it was while it is small', async () => {
    const log = createProgramLog(path, quiet)
    for (const line of ['one\n', 'two\n']) {
      const descriptor = await log.open()
      writeSync(descriptor, line)
      closeSync(descriptor)
      await log.cut()
    }
    expect(textOf(path)).toBe('one\ntwo\n')
  })

  it('is cut too where there is no room for what it held', async () => {
    const log = createProgramLog(path, quiet)
    closeSync(await log.open())
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES + 1, 'x'))
    mkdirSync(`${path}.1`)
    await log.cut()
    expect(statSync(path).size).toBe(0)
  })

  it('is cut at its limit while the program writes on to the same file', async () => {
    const log = createProgramLog(path, quiet)
    const descriptor = await log.open()
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES, 'x'))
    writeSync(descriptor, 'the last line before\n')
    await log.cut()
    expect(statSync(path).size).toBe(0)
    expect(statSync(`${path}.1`).size).toBe(MAX_LOG_BYTES + 21)
    writeSync(descriptor, 'the first line after\n')
    closeSync(descriptor)
    expect(textOf(path)).toBe('the first line after\n')
  })

  it('moves aside at a start when it is over its limit', async () => {
    const log = createProgramLog(path, quiet)
    closeSync(await log.open())
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES + 1, 'x'))
    closeSync(await log.open())
    expect(textOf(path)).toBe('\n')
    expect(statSync(`${path}.1`).size).toBe(MAX_LOG_BYTES + 1)
  })

  it('starts each run on a line of its own', async () => {
    const log = createProgramLog(path, quiet)
    appendFileSync(path, 'killed in the mid')
    closeSync(await log.open())
    expect(textOf(path)).toBe('killed in the mid\n')
  })

  it('leaves no piece of a secret in its tail, wherever that begins', async () => {
    appendFileSync(path, 'token=QWERTY\nZXCVB end\n')
    const log = createProgramLog(path, quiet)
    for (let bytes = 5; bytes < 30; bytes++)
      expect(await log.tail(bytes, text => text.replaceAll('QWERTY\nZXCVB', '***'))).toMatch(/^[^A-Z]* end\n$/)
  })

  it('records growth by itself while it is watched', async () => {
    const log = createProgramLog(path, quiet)
    log.watch()
    closeSync(await log.open())
    for (const line of ['one\n', 'two\n', 'three\n']) {
      const before = statSync(`${path}.index`).size
      appendFileSync(path, line)
      await eventually('the index to grow', () => statSync(`${path}.index`).size > before, { seconds: 10 })
    }
    await log.unwatch()
  })
})

import { appendFileSync, closeSync, mkdirSync, openSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { indexAndRotate, watchDirectLog } from '../../../../../../daemon/host/drivers/logs/legacy/direct-log.ts'
import { MAX_LOG_BYTES } from '../../../../../../daemon/host/drivers/logs/log-writer.ts'
import { eventually } from '../../../../../support/wait.ts'
import { type Lab, lab, quiet, textOf } from '../../support.ts'

describe('the log of a program started by an older fleetd version', () => {
  let place: Lab
  let path: string

  beforeEach(() => {
    place = lab()
    path = join(place.directory, 'app.log')
  })
  afterEach(() => place.close())

  it('rotation truncates the log even if it cannot be copied to app.log.1', async () => {
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES + 1, 'x'))
    mkdirSync(`${path}.1`)
    await indexAndRotate(path, quiet)
    expect(statSync(path).size).toBe(0)
  })

  it('rotates the log at its size limit while the program keeps writing to it', async () => {
    const descriptor = openSync(path, 'a')
    appendFileSync(path, Buffer.alloc(MAX_LOG_BYTES, 'x'))
    writeSync(descriptor, 'the last line before\n')
    await indexAndRotate(path, quiet)
    expect(statSync(path).size).toBe(0)
    expect(statSync(`${path}.1`).size).toBe(MAX_LOG_BYTES + 21)
    writeSync(descriptor, 'the first line after\n')
    closeSync(descriptor)
    expect(textOf(path)).toBe('the first line after\n')
  })

  it('updates the index file as lines are appended to the log', async () => {
    appendFileSync(path, '')
    await indexAndRotate(path, quiet)
    const stop = watchDirectLog(path, quiet)
    for (const line of ['one\n', 'two\n', 'three\n']) {
      const before = statSync(`${path}.index`).size
      appendFileSync(path, line)
      await eventually('the index to grow', () => statSync(`${path}.index`).size > before)
    }
    await stop()
  })
})

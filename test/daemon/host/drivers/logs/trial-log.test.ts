import { existsSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { MAX_LOG_BYTES } from '../../../../../daemon/host/drivers/logs/log-writer.ts'
import { TrialWriter } from '../../../../../daemon/host/drivers/logs/trial-log.ts'
import { lab, textOf } from '../support.ts'

function onTrial() {
  const place = lab()
  onTestFinished(place.close)
  const [log, trial] = [join(place.directory, 'app.log'), join(place.directory, 'trial.log')]
  writeFileSync(log, 'old\n')
  writeFileSync(trial, '')
  const writer = new TrialWriter(log, trial)
  return { log, trial, writer, write: (text: string) => writer.write(Buffer.from(text)) }
}

test('copies whole lines to both logs, and hands the unfinished one over', () => {
  const { log, trial, writer, write } = onTrial()
  for (const text of ['on', 'e\ntwo\nthr']) write(text)
  expect([textOf(log), textOf(trial)]).toEqual(['old\none\ntwo\n', 'one\ntwo\n'])
  expect(String(writer.takeRest())).toBe('thr')
})

test('does not bring back a trial log that was deleted', () => {
  const { log, trial, writer, write } = onTrial()
  rmSync(trial)
  write('last words')
  writer.flush()
  expect([textOf(log), existsSync(trial), writer.isOnTrial()]).toEqual(['old\nlast words\n', false, false])
})

test('bounds both logs, and marks the lines that had no room', () => {
  const { log, trial, write } = onTrial()
  for (const path of [log, trial]) truncateSync(path, 2 * MAX_LOG_BYTES)
  write('one\ntwo\n')
  expect([statSync(log).size, textOf(trial)]).toEqual([2 * MAX_LOG_BYTES, 'one\ntwo\n'])
  rmSync(log)
  write('three\n')
  expect(textOf(log)).toMatch(/^fleetd: 2 lines were lost here.*\nthree\n$/)
})

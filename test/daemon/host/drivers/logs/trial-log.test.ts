import { appendFileSync, existsSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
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

test('copies whole lines to both logs, and hands the unfinished one over', async () => {
  const { log, trial, writer, write } = onTrial()
  for (const text of ['on', 'e\ntwo\nthr']) await write(text)
  expect([textOf(log), textOf(trial)]).toEqual(['old\none\ntwo\n', 'one\ntwo\n'])
  expect(String(writer.takeRest())).toBe('thr')
})

test('does not bring back a trial log that was deleted', async () => {
  const { log, trial, writer, write } = onTrial()
  rmSync(trial)
  await write('last words')
  await writer.flush()
  expect([textOf(log), existsSync(trial), await writer.isOnTrial()]).toEqual(['old\nlast words\n', false, false])
})

test("waits for the end of the old instance's line", async () => {
  const { log, write } = onTrial()
  appendFileSync(log, 'password=hun')
  await write('one\n')
  appendFileSync(log, 'ter2\n')
  await write('two\n')
  expect(textOf(log)).toBe('old\npassword=hunter2\none\ntwo\n')
})

test('bounds both logs, and marks the lines that had no room', async () => {
  const { log, trial, writer, write } = onTrial()
  truncateSync(log, 2 * MAX_LOG_BYTES)
  const long = `${'x'.repeat(1024 * 1024)}\n`
  for (const text of [long, 'one\ntwo\n']) await write(text)
  expect([statSync(log).size, textOf(trial)]).toEqual([2 * MAX_LOG_BYTES, 'one\ntwo\n'])
  expect(String(writer.takeRest()).replace(long, '')).toMatch(/^fleetd: 2 lines were lost here/)
})

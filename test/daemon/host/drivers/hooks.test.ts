import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { type HookRun, runHook } from '../../../../daemon/host/drivers/hooks.ts'
import { eventually } from '../../../support/wait.ts'
import { type Lab, lab, never, runningIn } from './support.ts'

describe('hooks', () => {
  let place: Lab

  beforeEach(() => {
    place = lab()
  })
  afterEach(() => place.close())

  const run = (command: string, more: Partial<HookRun> = {}) =>
    runHook({ command, cwd: place.directory, env: {}, timeout: 20_000, signal: never, ...more })

  it('redacts a secret that is split by truncation or by interleaved stderr', async () => {
    const redact = (text: string): string => text.replaceAll('QWERTYZXCVB', '***')
    const cut = await run('printf QWERTYZXCVB; head -c 4090 /dev/zero | tr "\\0" .', { redact })
    expect(cut.output).toMatch(/^\**\.{4090}$/)
    const split = await run('printf QWERTY; sleep 0.05; echo warning >&2; sleep 0.05; echo ZXCVB', { redact })
    expect(split.output).toBe('warning\n***\n')
  })

  it('reports success when the hook exits with 0', async () => {
    expect(await run('exit 0')).toEqual({ answer: 'ok', reason: 'exit 0', output: '' })
  })

  it('reports busy on exit 75, with the last output line as the reason', async () => {
    expect(await run('echo looking; echo two sessions are open >&2; exit 75')).toMatchObject({
      answer: 'busy',
      reason: expect.stringMatching(/^exit 75: (looking|two sessions are open)$/),
    })
  })

  it.each([
    ['exits with code 1', 'echo no; exit 1', 'exit 1: no'],
    ['does not exist', './no-such-hook 2>/dev/null', 'exit 127'],
    ['is killed', 'kill -KILL $$', 'killed by SIGKILL'],
  ])('reports failure when the hook %s', async (_, command, reason) => {
    expect(await run(command)).toMatchObject({ answer: 'failed', reason })
  })

  it('kills the hook and its children on timeout', async () => {
    const answer = await run('echo waiting; sleep 600 & sleep 600', { timeout: 200 })
    expect(answer).toMatchObject({ answer: 'failed', reason: 'timed out after 0.2 s: waiting' })
    await eventually('both to be gone', () => runningIn(place.directory).length === 0)
  })

  it('kills the hook when cancelled', async () => {
    const abort = new AbortController()
    const answer = run('touch begun; sleep 600', { signal: abort.signal })
    await eventually('the hook to begin', () => existsSync(join(place.directory, 'begun')))
    abort.abort()
    expect(await answer).toMatchObject({ answer: 'failed', reason: 'cancelled' })
    await eventually('it to be gone', () => runningIn(place.directory).length === 0)
    expect(await run('exit 0', { signal: abort.signal })).toMatchObject({ answer: 'failed' })
  })

  it('returns when the hook exits, and kills its background processes', async () => {
    expect(await run('sleep 600 & exit 0')).toMatchObject({ answer: 'ok' })
    await eventually('the rest to be gone', () => runningIn(place.directory).length === 0)
  })

  it('returns when the hook exits, even if a detached process holds its output open', async () => {
    expect(await run('setsid sleep 600 & sleep 0.1; exit 0')).toMatchObject({ answer: 'ok' })
  })

  it('keeps only the last 4 KiB of output', async () => {
    const { output, reason } = await run('yes line | head -c 1000000; echo; echo the end')
    expect(output.length).toBeLessThanOrEqual(4 * 1024)
    expect(reason).toBe('exit 0: the end')
  })

  it('runs the hook with the given environment and working directory', async () => {
    expect(await run('echo "$FLEET_LAYER in $PWD"', { env: { FLEET_LAYER: 'app' } })).toMatchObject({
      output: `app in ${place.directory}\n`,
    })
  })

  it('reports failure when the working directory is missing', async () => {
    expect(await run('exit 0', { cwd: join(place.directory, 'nowhere') })).toMatchObject({
      answer: 'failed',
      reason: expect.stringContaining('failed to start in'),
    })
  })
})

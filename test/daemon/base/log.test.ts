import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { expect, it } from 'vitest'
import { bundleScript } from '../../support/script.ts'

/** Returns the stderr and stdout of a process that logs and is then killed. */
async function logged(level: string, format: string): Promise<{ stderr: string; stdout: string }> {
  const child = spawn(process.execPath, [await bundleScript(join(import.meta.dirname, 'log-child.ts')), level, format])
  const [stderr, stdout] = await Promise.all([text(child.stderr), text(child.stdout), once(child, 'exit')])
  return { stderr, stdout }
}

it('writes JSON lines to stderr synchronously, so that they survive a crash', async () => {
  const { stderr, stdout } = await logged('info', 'json')
  expect(stdout).toBe('')
  const lines = stderr
    .trim()
    .split('\n')
    .map(line => JSON.parse(line) as Record<string, unknown>)
  expect(lines).toMatchObject([
    { level: 'info', layer: 'app', msg: 'fleetd ready' },
    { level: 'error', layer: 'web', msg: 'it failed', err: { code: 'no-space', message: 'the disk is full' } },
  ])
  for (const { time } of lines) expect(new Date(time as string).toISOString()).toBe(time)
})

it('writes pretty logs to stderr, without colours when it is not a terminal', async () => {
  const { stderr, stdout } = await logged('debug', 'pretty')
  expect(stdout).toBe('')
  expect(stderr).toContain('a detail')
  expect(stderr).toMatch(/^\[\d\d:\d\d:\d\d\.\d{3}\] INFO: fleetd ready \{"layer":"app"\}$/m)
  expect(stderr).toContain('the disk is full')
  expect(stderr).not.toContain('\u001b')
})

it.each(['json', 'pretty'])('does not crash when %s logs are written to a full disk', async format => {
  const script = join(import.meta.dirname, 'log-child.ts')
  const full = openSync('/dev/full', 'w')
  const child = spawn(process.execPath, [await bundleScript(script), 'info', format], {
    stdio: ['ignore', 'pipe', full],
  })
  const [code, signal] = await once(child, 'exit')
  closeSync(full)
  // The child sends itself SIGKILL only after its last log line, so this signal proves that logging did not crash.
  expect({ code, signal }).toEqual({ code: null, signal: 'SIGKILL' })
})

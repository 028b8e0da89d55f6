import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { notify, notifyReady } from '../../../daemon/app/sd-notify.ts'

let dir: string
let warnings: string[]
const log = { warn: (_: unknown, message: string) => warnings.push(message) } as unknown as Logger

/** Writes a fake `systemd-notify`, which runs `script`, into the first directory on PATH. */
const program = (script: string): void => {
  writeFileSync(join(dir, 'systemd-notify'), `#!/bin/sh\n${script}\n`)
  chmodSync(join(dir, 'systemd-notify'), 0o755)
}

beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), 'fleetd-notify-'))
  warnings = []
  vi.stubEnv('PATH', `${dir}:/bin:/usr/bin`)
  vi.stubEnv('NOTIFY_SOCKET', join(dir, 'socket'))
})
afterEach(() => {
  vi.unstubAllEnvs()
  rmSync(dir, { recursive: true, force: true })
})

it('sends notifications to NOTIFY_SOCKET', async () => {
  program(`echo "$NOTIFY_SOCKET $*" >> ${dir}/told`)
  await notify('READY=1', log)
  await notify('STOPPING=1', log)
  expect(readFileSync(join(dir, 'told'), 'utf8')).toBe(`${dir}/socket READY=1\n${dir}/socket STOPPING=1\n`)
  expect(warnings).toEqual([])
})

it('sends MONOTONIC_USEC with RELOADING=1, as Type=notify-reload requires', async () => {
  program(`echo "$*" >> ${dir}/told`)
  const before = process.hrtime.bigint() / 1_000n
  await notify('RELOADING=1', log)
  const [, at] = /^RELOADING=1 MONOTONIC_USEC=(\d+)\n$/.exec(readFileSync(join(dir, 'told'), 'utf8')) ?? []
  expect(BigInt(at!) >= before && BigInt(at!) <= process.hrtime.bigint() / 1_000n).toBe(true)
})

it('does nothing when NOTIFY_SOCKET is unset', async () => {
  program(`echo asked >> ${dir}/told`)
  vi.stubEnv('NOTIFY_SOCKET', undefined)
  await notify('READY=1', log)
  expect(() => readFileSync(join(dir, 'told'))).toThrow(/ENOENT/)
})

it('logs a warning and continues when systemd-notify is missing or fails', async () => {
  vi.stubEnv('PATH', dir)
  await notify('READY=1', log)
  expect(warnings).toEqual([
    expect.stringMatching(/cannot send READY=1 to systemd: .*systemd-notify program was not found/),
  ])
  vi.stubEnv('PATH', `${dir}:/bin:/usr/bin`)
  program('exit 3')
  await notify('READY=1', log)
  expect(warnings[1]).toBe('failed to send the READY=1 notification to systemd')
})

it('retries READY=1 until it is delivered', async () => {
  program(`echo tried >> ${dir}/told; [ $(wc -l < ${dir}/told) -ge 2 ]`)
  await notifyReady(log)
  expect(readFileSync(join(dir, 'told'), 'utf8')).toBe('tried\ntried\n')
})

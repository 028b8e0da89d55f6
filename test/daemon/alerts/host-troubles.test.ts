import pino from 'pino'
import { expect, test } from 'vitest'
import { HostTroubles } from '../../../daemon/alerts/index.ts'

test('a nearly full disk changes the health report twice, however its free space varies', async () => {
  const disk = { path: '/', totalBytes: 1000 * 2 ** 20, freeBytes: 0 }
  const reports: string[][] = []
  const troubles = new HostTroubles({
    disks: async () => [disk],
    minFree: () => ({ share: 0.03 }),
    certificates: () => [],
    onChange: () => reports.push(troubles.list().map(({ cause }) => cause)),
    log: pino({ level: 'silent' }),
  })
  for (const freeMib of [500, 61, 59, 10, 61, 59, 71, 73, 61]) {
    disk.freeBytes = freeMib * 2 ** 20
    await troubles.check()
  }
  expect(reports).toEqual([['/ has 59.0 MiB of 1000 MiB left.'], []])
})

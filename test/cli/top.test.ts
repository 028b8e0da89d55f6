import { expect, test, vi } from 'vitest'
import { createPaint } from '../../cli/output/paint.ts'
import { top } from '../../cli/usage/top.ts'

const MIB = 1024 * 1024
const IDLE = { stack: null, instances: 1, cpuCores: 0, cpuLimitCores: null, memoryLimitBytes: null, restarts: 0 }

async function run(usage: object, name?: string) {
  const call = vi.fn(async (route, { query }) =>
    route === 'GET /v1/usage'
      ? { hosts: [], missing: [], omitted: 0, ...usage }
      : { apps: query.stack === 'shop' ? [{ app: 'shop-db' }] : [], unknown: [] },
  )
  const [show, note] = [vi.fn(), vi.fn()]
  await top(
    { client: { call }, show, terminal: { stderr: { write: note } }, options: {}, paint: createPaint(false) } as never,
    name,
    {},
  )
  return { text: show.mock.calls[0]![1](), notes: note.mock.calls.join(''), asked: call.mock.calls.at(-1)![1].query }
}

test('shows limits, an app that does not run, and data that is unknown or partly read', async () => {
  const limited = { cpuCores: 1.234, cpuLimitCores: 2, memoryBytes: 100 * MIB, memoryLimitBytes: 512 * MIB }
  const apps = [
    { ...IDLE, app: 'db', ...limited, data: { bytes: 3 * MIB, isPartial: true } },
    { ...IDLE, app: 'mail', instances: 0, memoryBytes: 0, restarts: 7, data: null },
  ]
  const disks = [{ path: '/srv', totalBytes: 400 * MIB, freeBytes: 100 * MIB }]
  expect((await run({ hosts: [{ name: 'n0', group: 'web', apps, disks }] })).text.split('\n')).toEqual([
    'APP   GROUP  HOST          CPU             MEMORY  RESTARTS       DATA',
    'db    web    n0    123% / 200%  100 MiB / 512 MiB         0  > 3.0 MiB',
    'mail  web    n0              -                  -         7          -',
    '',
    'HOST  GROUP  DISK     SIZE     FREE  USED',
    'n0    web    /srv  400 MiB  100 MiB   75%',
  ])
})

test('asks for a stack by its name, and sums up the hosts that are missing', async () => {
  const missing = Array.from({ length: 20 }, (_, at) => ({ name: `n${at}`, why: 'silent' }))
  const { text, notes, asked } = await run({ missing, omitted: 44 }, 'shop')
  expect([asked, text]).toEqual([{ stack: 'shop' }, 'no host that answered runs shop'])
  expect(notes).toMatch(/from n0, .*, n7 and 12 more: no answer.*\n.*left out 44 more hosts/)
})

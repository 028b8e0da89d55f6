import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { openPrivateNetwork, type PrivateNetwork } from '../../../../daemon/host/private-network/index.ts'
import type { PrivateNetworkRecord } from '../../../../protocol/index.ts'
import { ipText } from '../../../../protocol/input/ipv4.ts'
import { type Lab, lab, node, quiet } from '../drivers/support.ts'

const host = vi.hoisted(() => ({ isDiskFull: false, rules: '', guardError: undefined as Error | undefined }))

vi.mock('node:fs/promises', async original => {
  const real = await original<typeof import('node:fs/promises')>()
  const open: typeof real.open = async (path, flags, mode) => {
    if (host.isDiskFull && flags === 'w') throw Object.assign(new Error('no space left on device'), { code: 'ENOSPC' })
    return real.open(path, flags, mode)
  }
  return { ...real, open }
})
vi.mock('../../../../daemon/host/private-network/tools.ts', () => ({
  toolPath: () => '',
  async runTool(tool: string, args: readonly string[], input: string) {
    if (tool === 'nft' && args[0] === '-f') host.rules = input
    return args.includes('-j') ? '[]' : ''
  },
}))
vi.mock('../../../../daemon/host/private-network/guard.ts', () => ({
  applyGuard: async () => host.guardError && Promise.reject(host.guardError),
  removeGuard: async () => undefined,
}))

const app = (name: string) => ({ layer: `shop-${name}`, stack: 'shop', name, runtime: 'process' }) as const

let place: Lab
let network: PrivateNetwork
let announced: (PrivateNetworkRecord | undefined)[]

const everAnnounced = (): string[] => [
  ...new Set(announced.flatMap(record => record?.apps.map(({ name }) => name) ?? [])),
]
const storedSubnets = (): string[] =>
  JSON.parse(readFileSync(join(place.directory, 'network.json'), 'utf8')).attachments.map(({ subnet }) =>
    ipText(subnet),
  )

beforeEach(async () => {
  Object.assign(host, { isDiskFull: false, rules: '', guardError: undefined })
  vi.spyOn(process, 'geteuid').mockReturnValue(0)
  place = lab()
  announced = []
  network = (await openPrivateNetwork({
    self: node,
    dataDir: place.directory,
    config: { range: '10.48.0.0/12', port: 7946 },
    log: quiet,
    members: () => [],
    group: () => 'web',
    isRevoked: () => false,
    announce: record => void announced.push(record),
  }))!
})
afterEach(async () => {
  await network.stop({ leave: false })
  await place.close()
})

test('on a full disk a new app gets no subnet and is not announced, until there is space again', async () => {
  const db = await network.attach(app('db'))
  host.isDiskFull = true
  await expect(network.attach(app('web'))).rejects.toThrow(/not ready: .*(space|full)/)
  expect([network.subnets(), everAnnounced()]).toEqual([[db], ['db']])
  host.isDiskFull = false
  const web = await network.attach(app('web'))
  expect([storedSubnets(), everAnnounced()]).toEqual([
    [db, web],
    ['db', 'web'],
  ])
})

test('on a full disk an app that has its subnet starts, also under a new user', async () => {
  const db = await network.attach(app('db'), 1001)
  host.isDiskFull = true
  expect([await network.attach(app('db')), await network.attach(app('db'), 1002)]).toEqual([db, db])
  expect(host.rules).toContain('skuid 1002')
})

test.for([true, false])(
  'a second start waits for the subnet that the first is attaching (full disk: %s)',
  async isFull => {
    host.isDiskFull = isFull
    const outcome = (): Promise<string> =>
      network.attach(app('db')).then(
        subnet => (host.rules.includes(`${subnet}/28`) ? 'protected' : 'exposed'),
        () => 'refused',
      )
    const first = outcome()
    while (network.subnets().length === 0) await Promise.resolve()
    expect(await Promise.all([first, outcome()])).toEqual(Array(2).fill(isFull ? 'refused' : 'protected'))
  },
)

test('a host that cannot load the guard runs its apps, and warns', async () => {
  host.guardError = new Error('Operation not supported')
  await network.attach(app('db'))
  expect(network.warnings()).toEqual([expect.stringMatching(/flush ruleset.*Operation not supported.*Linux 5.12/)])
})

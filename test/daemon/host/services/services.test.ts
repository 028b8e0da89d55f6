import { expect, test } from 'vitest'
import { loadConfig } from '../../../../daemon/config/index.ts'
import { instancesOf, type ServicesConfig, scrapeTargets } from '../../../../daemon/host/services/index.ts'
import { createServices, type LayerCondition } from '../../../../daemon/host/services/services.ts'
import type { Address } from '../../../../protocol/index.ts'
import { member } from '../handlers/support.ts'

const WEB = { port: 8080, protocol: 'tcp' as const, weight: 10, drain: 10, checks: [] } satisfies Partial<
  ServicesConfig[string]
>
const services = (layer: () => LayerCondition | undefined, drained = () => false) =>
  createServices({
    config: { web: { ...WEB, layer: 'app' }, ntp: { ...WEB, port: 123, protocol: 'udp' } },
    layer,
    drained,
    setting: { cwd: '/', env: {} },
    onChange: () => undefined,
  })

test("a service inherits its layer's health, and has weight 0 while the layer is being replaced", () => {
  let layer: LayerCondition | undefined
  const { states, offered } = services(() => layer)
  const web = (): unknown => states()![0]
  expect(offered()).toEqual([
    { name: 'web', port: 8080, protocol: 'tcp' },
    { name: 'ntp', port: 123, protocol: 'udp' },
  ])
  expect(web()).toEqual({ name: 'web', health: 'unknown', weight: 10 })
  layer = { health: 'passing', state: 'waiting' }
  expect(web()).toEqual({ name: 'web', health: 'passing', weight: 10 })
  for (const state of ['draining', 'starting', 'reverting'] as const) {
    layer = { health: 'passing', state }
    expect(web()).toEqual({ name: 'web', health: 'passing', weight: 0 })
  }
  layer = { health: 'failing', state: 'verifying' }
  expect(web()).toEqual({ name: 'web', health: 'failing', weight: 10 })
  // The ntp service belongs to no layer, so the failing layer does not affect it.
  expect(states()![1]).toEqual({ name: 'ntp', health: 'passing', weight: 10 })
})

test('draining a host sets all service weights to 0 and waits for the drain delay', async () => {
  let drained = true
  const { states, quiesce } = services(
    () => ({ health: 'passing', state: 'running' }),
    () => drained,
  )
  expect(states()!.map(({ weight }) => weight)).toEqual([0, 0])
  await quiesce(null, new AbortController().signal)
  await expect(quiesce(null, AbortSignal.abort())).rejects.toThrow()
  drained = false
  expect(states()!.map(({ weight }) => weight)).toEqual([10, 10])
})

test('draining a host waits for the longest drain delay of its services', async () => {
  const { quiesce } = createServices({
    config: { web: { ...WEB, layer: 'app' }, db: { ...WEB, port: 5432, drain: 60_000 }, ntp: { ...WEB, port: 123 } },
    layer: () => undefined,
    drained: () => true,
    setting: { cwd: '/', env: {} },
    onChange: () => undefined,
  })
  const stop = new AbortController()
  const host = quiesce(null, stop.signal)
  // Drain the `app` layer, whose delay is short, and then check that the host drain is still pending by aborting it. If
  // the host drain used the same short delay, it would already have finished, because its timer was set first.
  await quiesce('app', stop.signal)
  stop.abort()
  await expect(host).rejects.toMatchObject({ name: 'AbortError' })
})

test('stopping a layer waits only for its own services to drain', async () => {
  const { quiesce } = services(() => undefined)
  await quiesce('base', AbortSignal.timeout(0))
  await quiesce('app', new AbortController().signal)
  await expect(quiesce('app', AbortSignal.abort())).rejects.toThrow()
})

test('advertises nothing when no services are configured', () => {
  const none = createServices({
    config: {},
    layer: () => undefined,
    drained: () => false,
    setting: { cwd: '/', env: {} },
    onChange: () => undefined,
  })
  expect([none.offered(), none.states()]).toEqual([undefined, undefined])
})

const offering = (name: string, change: object = {}) =>
  member(name, {
    addresses: ['/dns4/x.example/tcp/1', '/ip4/192.0.2.1/tcp/7946', '/ip6/2001:db8::1/tcp/7946'] as Address[],
    services: [{ name: 'web', port: 80, protocol: 'tcp', health: 'passing', weight: 1 }],
    tags: { 'rack-no': '7' },
    ...change,
  })

test('an instance is available only if its node is alive, it is healthy and its weight is not 0', () => {
  const state = { name: 'web', port: 80, protocol: 'tcp', health: 'passing', weight: 1 }
  const available = instancesOf([
    offering('a'),
    offering('b', { status: 'failed' }),
    offering('c', { services: [{ ...state, weight: 0 }] }),
    offering('d', { services: [{ ...state, health: 'unknown' }] }),
    offering('e', { status: 'left' }),
    offering('f', { services: [] }),
  ]).map(({ nodeName, available }) => [nodeName, available])
  expect(available).toEqual([
    ['a', true],
    ['b', false],
    ['c', false],
    ['d', false],
  ])
})

test("builds Prometheus targets from each instance's first IP address, with sanitized labels", () => {
  const [only] = scrapeTargets(instancesOf([offering('a')]))
  expect(only!.targets).toEqual(['192.0.2.1:80'])
  expect(only!.labels).toMatchObject({
    __meta_fleet_service: 'web',
    __meta_fleet_node: 'a',
    __meta_fleet_tag_rack_no: '7',
  })
  const six = offering('b', { addresses: ['/ip6/2001:db8::1/tcp/7946'] })
  expect(scrapeTargets(instancesOf([six]))[0]!.targets).toEqual(['[2001:db8::1]:80'])
  expect(scrapeTargets(instancesOf([offering('c', { addresses: ['/dns4/x.example/tcp/1'] })]))).toEqual([])
})

test('rejects a service that references an unknown layer', async () => {
  const wrong = loadConfig([], { FLEETD_CONFIG: `${import.meta.dirname}/wrong.yaml` }, '1')
  await expect(wrong).rejects.toThrow('services.web.layer: this host has no layer "app"; its layers are none')
})

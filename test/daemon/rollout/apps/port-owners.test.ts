import { expect, test } from 'vitest'
import { declaredPorts, publishedPorts } from '../../../../daemon/host/ports/index.ts'
import { assertMayChangePorts, assertMayPublish } from '../../../../daemon/rollout/apps/port-owners.ts'
import { settings } from '../../../../protocol/index.ts'

const publishing = (mapping: string, run: object) => () =>
  assertMayPublish('blog', [mapping], [{ name: 'app db', ports: declaredPorts(settings.runSchema.parse(run)) }])

const SERVICE = { services: { db: { port: 5432 } } }

test.each([
  ['5432:80', SERVICE],
  ['05432:80/TCP', SERVICE],
  ['127.0.0.1:5432:80', SERVICE],
  ['[::ffff:127.0.0.1]:5432:80', SERVICE],
  ['5400-5499:80', SERVICE],
  ['5431-5432:80-81', SERVICE],
  ['5432:53/udp', { services: { db: { port: 5432, protocol: 'udp' } } }],
  ['5432:80', { ports: ['5430-5439:5430-5439'] }],
  ['5432:80', { checks: [{ tcp: '127.0.0.1:5432' }] }],
  ['5432:80', { checks: [{ http: 'http://localhost:5432/health' }] }],
])('a deployer may not publish %s beside an app with %j', (mapping, run) => {
  expect(publishing(mapping, run)).toThrow('port 5432 belongs to app db')
})

test.each([
  ['8080:5432', SERVICE],
  ['5432', SERVICE],
  ['127.0.0.1::5432', SERVICE],
  ['[::1]::5432', SERVICE],
  ['5432:53/udp', SERVICE],
  ['5432:80', { ports: ['8080:5432'] }],
  ['5432:80', { checks: [{ tcp: '192.0.2.99:5432' }] }],
])('a deployer may publish %s beside an app with %j', (mapping, run) => {
  expect(publishing(mapping, run)).not.toThrow()
})

test('a deployer cannot hide a port in a variable of the release', () => {
  expect(publishing('${FLEET_LAYER}:80', SERVICE)).toThrow('its variable has no value')
})

const changingTo = (mapping: string, had: object, how: 'declared' | 'claimed') => () =>
  assertMayChangePorts(
    'blog',
    [mapping],
    { current: [], earlier: [], claimed: [], ...had },
    {
      declared: [],
      claimed: [],
      [how]: [{ name: 'app db', ports: publishedPorts('5432:1') }],
    },
  )

test.each([
  ['adds it', '5432:80', {}],
  ['had it in an earlier release', '5432:80', { earlier: ['5432:80'] }],
  ['adds it in a range with a port of its own', '5431-5432:80-81', { claimed: publishedPorts('5431:80') }],
])('a release is refused a port that another app listens on if it %s', (_how, mapping, had) => {
  expect(changingTo(mapping, had, 'claimed')).toThrow('port 5432 belongs to app db')
})

test.each([
  ['it has the port now', { current: ['5432:80'] }, 'claimed'],
  ['it still owns the port too', { earlier: ['5432:80'], claimed: publishedPorts('5432:80') }, 'claimed'],
  ['it had the port, which the other app only declares', { earlier: ['5432:80'] }, 'declared'],
] as const)("a release may publish another app's port if %s", (_why, had, how) => {
  expect(changingTo('5432:80', had, how)).not.toThrow()
})

test("a deployer may publish the instance's own port, but nothing that only ends like it", () => {
  expect(publishing('127.0.0.1:${FLEET_PORT}:80', SERVICE)).not.toThrow()
  expect(publishing('published=5432,target=80,x=${FLEET_X}:${FLEET_PORT}:80', SERVICE)).toThrow(
    'its variable has no value',
  )
})

import { expect, test } from 'vitest'
import { createLayerLimit, listedLayers } from '../../../../daemon/rollout/layer/layer-limit.ts'
import { LIMITS, layerLimitIn } from '../../../../protocol/index.ts'

function layer(name: string, state: 'running' | 'installing' | 'gone') {
  const self = { name, state, isGone: () => self.state === 'gone', isEmpty: () => self.state !== 'running' }
  return self
}
const running = (count: number) => Array.from({ length: count }, (_, at) => layer(`app${at}`, 'running'))

test('a host at the layer limit can update its apps, but cannot add an app until one is removed', () => {
  const apps = running(LIMITS.layers)
  const reserve = createLayerLimit([layer('new', 'installing'), ...apps], () => layerLimitIn([]))
  expect(() => reserve('app0')).not.toThrow()
  expect(() => reserve('new')).toThrow('maximum of 128 layers')
  apps[0].state = 'gone'
  expect(() => reserve('new')).not.toThrow()
})

test('when a host has room for one more layer, only one of two concurrent app installs succeeds', () => {
  const [a, b] = [layer('a', 'installing'), layer('b', 'installing')]
  const reserve = createLayerLimit([a, b, ...running(LIMITS.layers - 1)], () => layerLimitIn([]))
  reserve('a')
  expect(() => reserve('b')).toThrow('maximum')
  a.state = 'gone'
  reserve('b')
  a.state = 'installing'
  expect(() => reserve('a')).toThrow('maximum')
})

test("a full health report omits fleetd's own layer and apps being installed, and keeps running apps", () => {
  const apps = running(LIMITS.layers)
  expect(listedLayers([layer('agent', 'running'), layer('new', 'installing'), ...apps])).toEqual(apps)
})

import { expect, onTestFinished, test, vi } from 'vitest'
import { holds, never, Site } from './support.ts'

test('a secret that did not reach a metered host is sent again', async () => {
  const site = new Site()
  onTestFinished(() => site.close())
  const [outsider, server, device] = [await site.add('a', 'db'), await site.add('b', 'web'), await site.add('c', 'web')]
  site.meter(device)
  // Without this, the new link would start a sync.
  vi.spyOn(device.network, 'request').mockRejectedValue(new Error('no route'))
  const { request } = outsider.network
  const slowLink = vi
    .spyOn(outsider.network, 'request')
    .mockImplementation((to, ...rest) =>
      to === device.id ? Promise.reject(new Error('timed out')) : request(to, ...rest),
    )
  const deliveries = await outsider.secrets.publish(site.entry('new-value'), never)
  expect(deliveries.map(({ outcome }) => outcome)).toEqual(['stored', 'failed'])
  expect([await holds(server, 'new-value'), await holds(device, 'new-value')]).toEqual([true, false])
  slowLink.mockRestore()
  await expect.poll(() => holds(device, 'new-value'), { timeout: 25_000 }).toBe(true)
})

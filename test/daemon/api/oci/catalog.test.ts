import { afterAll, beforeAll, expect, test } from 'vitest'
import { eventually } from '../../../support/wait.ts'
import { ask, pushImage, type RegistryWorld, registryWorld, testImage } from './support.ts'

let world: RegistryWorld
beforeAll(async () => {
  world = await registryWorld(2, { copies: false })
})
afterAll(() => world.close())

test('paginates the fleet-wide catalog and omits empty repositories', async () => {
  const [first, second] = world.nodes
  const get = (url: string) => ask(second!, 'GET', url)
  expect((await get('/v2/_catalog')).json()).toEqual({ repositories: [] })
  const image = testImage([10])
  for (const repository of ['web', 'team/shop', 'gone', 'api']) await pushImage(first!, repository, 'v1', image)
  await ask(first!, 'DELETE', `/v2/gone/manifests/${image.digest}`)
  await eventually(
    'the deletion to arrive',
    () => second!.pushes.live().length === 6 && second!.pushes.of('gone').length === 0,
  )

  expect((await get('/v2/_catalog')).json()).toEqual({ repositories: ['api', 'team/shop', 'web'] })
  const page = await get('/v2/_catalog?n=2')
  expect(page.json()).toEqual({ repositories: ['api', 'team/shop'] })
  expect(page.headers.link).toBe('</v2/_catalog?n=2&last=team%2Fshop>; rel="next"')
  const last = await get('/v2/_catalog?n=2&last=team%2Fshop')
  expect([last.json(), last.headers.link]).toEqual([{ repositories: ['web'] }, undefined])
  expect((await get('/v2/_catalog?last=a&last=api')).json()).toEqual({ repositories: ['team/shop', 'web'] })
  expect((await get('/v2/_catalog?n=-1')).status).toBe(400)
  expect((await ask(second!, 'DELETE', '/v2/_catalog')).status).toBe(405)
})

import { expect, test, vi } from 'vitest'
import { requireApp } from '../../../../cli/apps/group.ts'
import { selectorLabel } from '../../../../cli/apps/operate/placement.ts'
import { status } from '../../../../cli/apps/status/status.ts'

const NO_HOSTS = 'group web has no hosts, so its apps are not listed; add one with "fleetctl invite --group web"'

test.each([
  ['the group is unknown', [{ group: 'db', status: 'alive' }], NO_HOSTS],
  ['all hosts have left', [{ group: 'web', status: 'left' }], NO_HOSTS],
  ['a failed host remains', [{ group: 'web', status: 'failed' }], 'nothing is deployed'],
  ['members cannot be listed', undefined, 'nothing is deployed'],
])('says whether a group without apps has no hosts or has nothing deployed when %s', async (_, members, message) => {
  const call = async (route: string) => {
    if (route !== 'GET /v1/members') return { apps: [], unknown: [], groups: [] }
    if (members === undefined) throw new Error('refused')
    return { members }
  }
  const show = vi.fn()
  const context = { client: { call }, show } as never
  await status(context, undefined, { group: 'web' })
  expect.soft(show.mock.calls[0]![1]()).toContain(message)
  await expect(requireApp(context, 'shop', 'web')).rejects.toMatchObject({
    code: 'not-found',
    message: expect.stringContaining(message),
  })
})

test('the description of a placement in messages includes the host names that it lists', () => {
  expect(selectorLabel({ hosts: ['staging1', 'staging2'] })).toBe('placement (hosts: staging1, staging2)')
  expect(selectorLabel({ hosts: [] })).toBe('placement')
  expect(selectorLabel(null)).toBe('rollout.select')
})

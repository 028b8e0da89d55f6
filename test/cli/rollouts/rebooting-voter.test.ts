import { describe, expect, test } from 'vitest'
import { status } from '../../../cli/apps/status/status.ts'
import type { Context } from '../../../cli/context.ts'
import { run as doctor } from '../../../cli/doctor/index.ts'
import { rolloutExplain, rolloutStatus } from '../../../cli/rollouts/status.ts'
import { FleetError } from '../../../protocol/errors.ts'
import { fakeService, member } from '../../daemon/api/http/fake/index.ts'

type Command = (context: Context) => Promise<unknown>
const M1 = member('m1', { status: 'failed' })
const { group } = M1

/** Runs a command while the voters in `missing` are down and m1 has `leftMs` to finish its reboot. */
async function during(command: Command, leftMs: number, { missing = [M1], json = false } = {}) {
  const fake = fakeService()
  const voters = missing.map(({ id, name }) => ({ node: id, name, problem: 'failed' }))
  const permits = [{ token: 1, node: M1.id, name: 'm1', rebootBy: Date.now() + leftMs }]
  const answers: Record<string, unknown> = {
    'GET /v1/info': { ...(await fake.handlers['GET /v1/info']({}, AbortSignal.timeout(1_000))), fleet: 'ab' },
    'GET /v1/checkup': { ...fake.checkup, links: 0, peers: [] },
    'GET /v1/members': { members: missing },
    'GET /v1/members/:node': M1,
    'GET /v1/promises': { promises: [] },
    'GET /v1/apps': { apps: [], unknown: [group] },
    'GET /v1/voters': { groups: [{ group, voters, recover: '', local: false, mayBePartitioned: true }] },
    'GET /v1/rollouts': { rollouts: [{ ...fake.status, group, phase: 'rolling', permits }] },
    'GET /v1/rollouts/:group/explain/:node': { reason: 'holds permit 1' },
  }
  let text = ''
  const context = {
    json,
    client: { call: async (route: string) => answers[route] ?? Promise.reject(new FleetError('not-found', route)) },
    signal: new AbortController().signal,
    paint: (_: string, words: string) => words,
    show(value: object, format: () => string) {
      text = json ? JSON.stringify(value) : format()
    },
  }
  return command(context as unknown as Context).then(
    code => ({ code, text }),
    ({ code, message }) => ({ code, text: message }),
  )
}

describe.each<[string, Command, unknown]>([
  ['rollout explain', context => rolloutExplain(context, 'm1', {}), undefined],
  ['rollout status', context => rolloutStatus(context, { group }), 'no-quorum'],
  ['status', context => status(context, undefined, {}), undefined],
  ['status APP', context => status(context, 'os', {}), 'no-quorum'],
  ['doctor', doctor, 1],
])('%s', (_, command, expected) => {
  test('says that a voter is rebooting for the rollout, and does not suggest recovery steps', async () => {
    const { code, text } = await during(command, 60_000)
    expect(text).toContain(`voter m1 of group ${group} is rebooting for the rollout, which continues when`)
    expect(text).not.toMatch(/partition|force-leave|recover|write-off|rejoin|Start fleetd/)
    expect(code).toBe(expected)
  })

  test("reports a lost quorum if a voter's planned reboot is overdue or a second voter is unreachable", async () => {
    expect((await during(command, -1)).text).toContain('partition')
    expect((await during(command, 60_000, { missing: [M1, member('m2')] })).text).toContain('partition')
  })

  test("prints the same JSON whether a voter's planned reboot is on time or overdue", async () => {
    expect(await during(command, 60_000, { json: true })).toEqual(await during(command, -1, { json: true }))
  })
})

import { describe, expect, test } from 'vitest'
import { releaseOf } from '../cli/apps/deploy/secret-versions.ts'
import { diagnose } from '../cli/doctor/diagnose.ts'
import type { Facts } from '../cli/doctor/types.ts'
import { assertLost } from '../daemon/ledger/recovery/draft.ts'
import { describeRejection, diagnoseHost } from '../protocol/index.ts'
import { remedyForHeld } from '../rollout/index.ts'
import { fakeService, member } from './daemon/api/http/fake/index.ts'
import { image, knownPlans, NODES } from './rollout/ledger/fixtures.ts'
import { group } from './rollout/ledger/group.ts'

// Tests that advice names a destructive command only when that command is right.

const thrownBy = async (work: () => unknown): Promise<string> => {
  try {
    await work()
  } catch (error) {
    return (error as Error).message
  }
  throw new Error('nothing was thrown')
}

describe('secret set', () => {
  const adviceIf = (unreachable: string[]): Promise<string> => {
    const context = { client: { call: async () => ({ secrets: [], unreachable }) }, keyFile: '/nonexistent' }
    const file = {
      name: 'shop',
      layer: 'shop',
      run: { secrets: ['TOKEN'] },
      usedSecrets: ['TOKEN'],
      placeOf: () => 'deploy.yaml:3',
    }
    return thrownBy(() => releaseOf(context as never, file as never, 'web'))
  }

  test('is advised if no host has the secret', async () => {
    expect(await adviceIf([])).toContain('has no secret TOKEN; set it with "fleetctl secret set TOKEN --group web"')
  })

  test('is advised only on a condition if a host that may have the secret is down', async () => {
    expect(await adviceIf(['n1'])).toMatch(/n1 did not answer.*only if it was never set.*secret set TOKEN/)
  })
})

describe('node write-off', () => {
  const recoveryWithout = (...silent: string[]): Promise<string> => {
    const survey = { newest: { group: 'web', voters: ['a', 'b', 'c'], successors: null }, silent: new Set(silent) }
    return thrownBy(() => assertLost({ ...survey, abstaining: new Set() } as never))
  }

  test('is not advised by a refused recovery if every voter answers', async () => {
    expect(await recoveryWithout()).not.toContain('write-off')
    expect(await recoveryWithout('c')).toMatch(/permanently gone.*write-off/)
  })

  test.each(['failed', 'away', 'left'])('is advised for a host that is %s only if it will stay down', status => {
    const { remedy } = diagnoseHost({ id: NODES[0]!, name: 'n0', status, permit: { token: 1, kind: 'replace' } }, [])
    expect(remedy).toMatch(/only if .* it will stay down, run: fleetctl node write-off n0/)
  })

  async function doctorOf(rebootBy: number | undefined): Promise<string[]> {
    const fake = fakeService()
    const [alpha, beta] = [member('alpha', { id: fake.id }), member('beta', { status: 'failed' })]
    const info = { ...(await fake.handlers['GET /v1/info']({}, AbortSignal.timeout(1_000))), fleet: 'ab' }
    const permits = [{ token: 1, node: beta.id, name: 'beta', kind: 'replace', rebootBy }]
    const facts = {
      info,
      members: [alpha, beta],
      ledgers: [],
      promises: [],
      apps: [],
      releases: [],
      checkup: { ...fake.checkup, at: 1_000, peers: [] },
      rollouts: [{ ...fake.status, phase: 'rolling', permits }],
    }
    return diagnose(facts as unknown as Facts)
      .flatMap(({ findings }) => findings)
      .map(({ what, mend, run }) => `${what} | ${mend} | ${run}`)
      .filter(text => text.includes('beta'))
  }

  test('is not advised by doctor for a host that is due back from a restart', async () => {
    const findings = await doctorOf(1_001)
    expect(findings).not.toEqual([])
    expect(findings.filter(text => /write-off|force-leave|Start fleetd/.test(text))).toEqual([])
  })

  test.each([undefined, 1_000])('keeps its condition wherever doctor advises it (due back at: %s)', async rebootBy => {
    const findings = (await doctorOf(rebootBy)).filter(text => text.includes('write-off'))
    expect(findings).toEqual([expect.stringContaining('will stay down'), expect.stringContaining('will stay down')])
  })
})

describe('--force', () => {
  const aborted = (outcome: 'ok' | 'rolledback'): string => {
    const ledger = group().roll('v1').start('v2', { reversible: false }).step(NODES[0]!).step(NODES[1]!, outcome)
    return remedyForHeld(ledger.order('abort').app(), knownPlans, image('v2'), image('v1')).command
  }

  test('is not advised for an irreversible image that has failed', () => {
    expect(aborted('ok')).toMatch(new RegExp(`--image ${image('v2')}$`))
    expect(aborted('rolledback')).toBe('fleetctl rollout start --group web --layer app --image FIXED_IMAGE')
  })
})

test("a revoked host is not told to delete its apps' data", () => {
  expect(describeRejection({ reason: 'revoked' }).remedy).toContain('except for data/')
})

import { expect, test } from 'vitest'
import { appReport } from '../../../../cli/apps/deploy/report.ts'

/** Reports a failed local deploy. The second device is healthy after `failingReads` status requests. */
async function reportOf(failingReads: number, deadline: number): Promise<string> {
  let reads = 0
  let text = ''
  const call = async () => {
    const isBack = reads++ >= failingReads
    const hosts = ['passing', isBack ? 'passing' : 'failing'].map(health => ({
      health,
      reachable: true,
      problem: null,
    }))
    const app = { app: 'nav', group: 'ships', target: { version: 'nav:v1' }, rollout: { local: true } }
    return { apps: [{ ...app, pace: { deadline }, hosts, healthy: isBack ? 2 : 1 }], unknown: [] }
  }
  const context = { client: { call }, terminal: { stderr: { write: (line: string) => (text += line) } } }
  const status = { phase: 'rolled-back', group: 'ships', reason: '' }
  await appReport(context as never, 'nav', 'deploy').conclude(status as never, 3, [])
  return text
}

test('the report of a failed deploy waits for a device that is still rolling back', async () => {
  expect(await reportOf(1, 6_000)).toContain('nav:v1 is back and healthy on 2 hosts')
})

test('the report of a failed deploy says so if the previous release is still unhealthy at the deadline', async () => {
  expect(await reportOf(Infinity, 1)).toContain('the earlier release has not recovered')
})

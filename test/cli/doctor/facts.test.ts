import { expect, test, vi } from 'vitest'
import { gather } from '../../../cli/doctor/facts.ts'

test("doctor requests the voters' status without waiting for the list of rollouts", async () => {
  const call = vi.fn(async (route: string) =>
    route === 'GET /v1/rollouts' || route === 'GET /v1/checkup' ? new Promise(() => undefined) : { members: [] },
  )
  void gather({ client: { call } } as never).catch(() => undefined)
  await expect.poll(() => call.mock.calls.map(([route]) => route), { timeout: 1_000 }).toContain('GET /v1/voters')
})

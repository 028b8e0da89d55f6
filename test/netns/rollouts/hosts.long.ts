import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { NodeId } from '../../../protocol/index.ts'
import { lacks } from '../../support/needs.ts'
import { NAMESPACES } from '../../support/netns.ts'
import { eventually } from '../../support/wait.ts'
import { on, passed } from '../support.ts'
import { type RolloutFleet, rolloutFleet, wipe } from './fleet.ts'

// These tests share one fleet, and between them destroy two of its hosts and one disk. Each test ends by checking the
// rollout invariants.

describe.skipIf(lacks(...NAMESPACES))('rollouts under host failures (nine hosts, budget of two)', () => {
  let here = [0, 1, 2, 3, 4, 5, 6, 7, 8]
  let fleet: RolloutFleet
  let replaced = 0

  beforeAll(async () => {
    fleet = await rolloutFleet(here.length)
  })
  afterAll(() => fleet?.close())

  const judged = (replacements: number, least?: number): void => {
    replaced += replacements
    fleet.judge(replaced, least)
  }
  /** The hosts that are not voters. */
  const loose = async (): Promise<number[]> => {
    const voters = await fleet.voters(0)
    return here.filter(index => !voters.includes(index))
  }
  const lose = async (index: number): Promise<void> => {
    await fleet.powerOff(index)
    here = here.filter(other => other !== index)
  }
  /** Waits until every host but the lost one is updated. */
  const allButOne = () =>
    fleet.until(0, 'all but one to have gone', ({ phase, ok, total }) => phase === 'done' || ok >= total - 1)

  test('completes a rollout after the host that started it is permanently lost', async () => {
    const [initiator] = await loose()
    const holder = fleet.nextHolder(here)
    await fleet.begin(initiator!)
    await holder
    await lose(initiator!)
    await allButOne()
    // Write off the lost host even if the rollout is done, so that the host does not use up later rollouts' budget.
    await fleet.writeOff(0, initiator!)
    await fleet.done(0)
    // Expect only one update at a time: two hosts may be down at once, and the lost host counts as one.
    judged(here.length, 1)
  })

  test('a host that dies during its update holds its permit until it is written off', async () => {
    const holding = fleet.nextHolder(await loose())
    await fleet.begin(0)
    const { index, token } = await holding
    await lose(index)
    const standing = await allButOne()
    expect(standing).toMatchObject({ phase: 'rolling' })
    expect(standing.permits.map(permit => permit.token)).toEqual([token])
    await fleet.verb(0, 'pause', '--reason', 'a host is gone')
    await fleet.writeOff(0, index)
    await fleet.verb(0, 'resume')
    expect((await fleet.done(0)).permits).toEqual([])
    judged(here.length)
  })

  test('a host that is frozen mid-update while its rollout is aborted catches up with the next rollout', async () => {
    const holding = fleet.nextHolder(here.filter(index => index !== 0))
    await fleet.begin(0)
    const { index, token } = await holding
    fleet.daemons[index]!.kill('SIGSTOP')
    const stopped = performance.now()
    await fleet.verb(0, 'abort', '--reason', 'another is better')
    const image = await fleet.begin(0)
    await eventually('30 s to be over', () => performance.now() - stopped >= 30_000, { seconds: 60, everyMs: 500 })
    expect((await fleet.ledger(0)).permits.map(permit => permit.token)).toContain(token)
    fleet.daemons[index]!.kill('SIGCONT')
    // If the frozen host was marked failed before the plan was drafted, the rollout may finish without it. Wait for
    // that host to catch up too.
    const caughtUp = await fleet.until(
      0,
      'all to be updated',
      ({ phase, ok, total, target, permits }) =>
        phase === 'done' &&
        ok === total &&
        permits.length === 0 &&
        here.every(each => fleet.recorder.running(fleet.hosts[each]!.name) === target),
    )
    expect(caughtUp).toMatchObject({ failed: 0, image: { version: image } })
    judged(here.length)
  })

  test('resumes a rollout after all voters are killed and restarted', async () => {
    const holder = fleet.nextHolder(here)
    await fleet.begin(0)
    await holder
    const voters = await fleet.voters(0)
    for (const index of voters) fleet.daemons[index]!.kill('SIGKILL')
    for (const index of voters) await fleet.daemons[index]!.exited()
    await passed(3)
    // Restart the voters in parallel, or the last voter could stay down past the deadline and be skipped.
    await Promise.all(voters.map(index => fleet.powerOn(index)))
    expect(await fleet.done(0)).toMatchObject({ ok: here.length, failed: 0 })
    judged(here.length)
  })

  test('a wiped voter rejoins with a new node ID, and its old ID is removed from the voters', async () => {
    const victim = (await fleet.voters(0)).find(index => index !== 0)!
    const name = fleet.hosts[victim]!.name
    const before = (await fleet.ids(0)).get(name)!
    const holder = fleet.nextHolder(here.filter(index => index !== victim))
    await fleet.begin(0)
    await holder
    await fleet.powerOff(victim)
    fleet.recorder.rescue(fleet.daemons[victim]!)
    wipe(fleet.daemons[victim]!)
    const { token } = await fleet.daemons[0]!.json<{ token: string }>('invite', '--ttl', '1h', '--group', 'web')
    fleet.daemons[victim] = await fleet.daemons[victim]!.restart({ ...on(fleet.hosts[victim]!), join: [token] })
    fleet.recorder.follow(fleet.daemons[victim]!)
    const { id } = await fleet.daemons[victim]!.json<{ id: string }>('info')
    expect(id).not.toBe(before)
    await allButOne()
    await fleet.writeOff(0, victim, before)
    await fleet.done(0)
    await eventually('the newcomer to run what its group runs', async () => {
      const { targets } = await fleet.ledger(0)
      return fleet.recorder.running(name) === targets.app
    })
    // Another node replaces the old identity as a voter. The new voter may be the same host under its new ID.
    await eventually('another to vote in its place', async () => {
      const voters = (await fleet.ledger(0)).voters.map(({ node }) => node)
      return voters.length === 5 && !voters.includes(before as NodeId)
    })
    judged(here.length - 1)
  })
})

import { setTimeout as sleep } from 'node:timers/promises'
import { FleetError, type NodeId, openRecovery, type RolloutStatusView, toFleetError } from '../../../protocol/index.ts'
import { timeLimit } from '../../base/time-limit.ts'
import { selectorOf } from '../../rollout/apps/index.ts'
import { findImage, lackingOf, lineageOf } from '../../rollout/index.ts'
import type { FleetService } from '../http/index.ts'
import type { Scope } from './scope.ts'

/** How often it is looked whether this node has heard of a newer ledger. Milliseconds. */
const WATCH_EVERY = 250
/** And how often the voters are asked though it has not: each time costs all of them an answer. Milliseconds. */
const READ_EVERY = 5_000
/** After so long without an answer by enough voters whoever watches is told. Milliseconds. */
const NO_QUORUM = 15_000
/** And one that nothing is known of here is given up after so long. Milliseconds. */
const UNHEARD = 60_000

/** Rollouts and the ledger as the API offers them. */
export function rolloutAnswers({ fleetd, members, find, nameOf, noted }: Scope) {
  const { images, rollouts } = fleetd
  return {
    async draft(group, { image, ...scope }, signal) {
      members()
      const stored = await findImage(images, image, signal)
      if (stored.endorsement === undefined)
        throw new FleetError(
          'refused',
          `image ${image} is not signed by a publisher yet; run "fleetctl image sign ${image}" against this daemon`,
        )
      const { name, version, reversible, requires, release } = stored.manifest
      const createsLayer = release?.layer === scope.layer
      const selection = createsLayer ? { selects: await selectorOf(release) } : undefined
      const { past, roster, ...draft } = await rollouts.draft(group, { ...scope, release: selection }, signal)
      return {
        ...draft,
        image: { digest: stored.digest, version: `${name}:${version}`, reversible },
        lineage: await lineageOf(images, past, signal),
        lacking: lackingOf(roster, requires),
        roster: roster.map(({ layers: _, ...entry }) => entry),
      }
    },
    async submitPlan(statement, signal) {
      members()
      return rollouts.submit(statement, signal)
    },
    order: (statement, signal) => rollouts.order(statement, signal),
    async rollouts(signal) {
      await rollouts.survey(signal)
      return { rollouts: rollouts.list() }
    },
    async rollout(group, signal) {
      members()
      return rollouts.status(group, signal)
    },
    async history(group, signal) {
      members()
      return rollouts.history(group, signal)
    },
    async *watchRollout(group, signal) {
      let told = ''
      // What this node has heard of it is better than nothing, where no quorum answers.
      let last = rollouts.list().find(each => each.group === group)
      const began = performance.now()
      let readAt = Number.NEGATIVE_INFINITY
      let seen: unknown
      for (; !signal.aborted; await sleep(WATCH_EVERY)) {
        if (fleetd.groups.known(group) === seen && performance.now() - readAt < READ_EVERY) continue
        readAt = performance.now()
        let status: RolloutStatusView
        try {
          status = await rollouts.status(group, timeLimit(NO_QUORUM, signal))
          last = status
        } catch (error) {
          if (signal.aborted) return
          const { code, message } = toFleetError(error)
          if (code !== 'no-quorum' && code !== 'timeout') throw error
          if (last === undefined && performance.now() - began > UNHEARD) throw error
          if (last === undefined) continue
          status = { ...last, reason: code === 'timeout' ? 'too few voters answer to say how it stands' : message }
        }
        seen = fleetd.groups.known(group)
        const text = JSON.stringify(status)
        if (text !== told) yield status
        told = text
      }
    },
    async explain(_group, reference, signal) {
      const node = find(reference)
      return { node: node.id, name: node.name, group: node.group, reason: await rollouts.explain(node.id, signal) }
    },
    async draftRecovery(group, signal) {
      members()
      return fleetd.draftRecovery(group, signal)
    },
    async recover(statement, signal) {
      await noted('recovery-refused', 'a recovery', async () => {
        const recovery = openRecovery(fleetd.trust.demand(), statement)
        await fleetd.assertLost(recovery.body.group, signal)
        // On the disk here, and on its way to the others, before anybody goes by it.
        await fleetd.spread('recovery', statement)
        fleetd.acceptRecovery(recovery)
      })
    },
    async ledger(group, signal) {
      members()
      const value = await fleetd.groups.read(group, signal)
      if (value === null) throw new FleetError('no-quorum', `too few voters of the ledger of group ${group} answer`)
      const named = (node: NodeId) => ({ node, name: nameOf(node) })
      return {
        group,
        version: value.version,
        epoch: value.epoch,
        voters: value.voters.map(named),
        generation: value.generation,
        plan: value.plan,
        phase: value.phase,
        reason: value.reason,
        nextToken: value.nextToken,
        permits: value.permits.map(({ token, node, kind, since }) => ({ token, kind, since, ...named(node) })),
        targets: { ...value.targets },
        denied: value.denied,
        fenced: value.fenced,
        progressAt: value.progressAt,
      }
    },
  } satisfies Partial<FleetService>
}

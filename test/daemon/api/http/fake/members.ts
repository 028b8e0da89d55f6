import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import { createMemberChanges, inParts } from '../../../../../daemon/api/routes/member-changes.ts'
import { scrapeTargets } from '../../../../../daemon/host/services/index.ts'
import { FleetError, type MemberView } from '../../../../../protocol/index.ts'
import type { Ground } from './fake.ts'

/** Creates the fake API handlers for members, services and host promises. */
export const memberCalls = ({ fake, trip, listeners }: Ground) =>
  ({
    async 'GET /v1/members'() {
      trip()
      await fake.hang
      return { members: fake.members }
    },
    async 'GET /v1/members/watch'(_request, update, signal) {
      trip()
      let wake = (): void => undefined
      const onPush = (): void => wake()
      listeners.add(onPush)
      signal.addEventListener('abort', onPush)
      const changes = createMemberChanges()
      try {
        for (let first = true; !signal.aborted; first = false) {
          const woken = new Promise<void>(done => {
            wake = done
          })
          for (const part of inParts(changes(fake.members), first)) await update(part)
          if (!signal.aborted) await woken
        }
      } finally {
        listeners.delete(onPush)
        fake.aborted += 1
      }
      return undefined
    },
    'GET /v1/rtt'({ query: { from, to } }) {
      const view = (name: string): MemberView => {
        const found = fake.members.find(each => each.name === name || each.id === name)
        if (found === undefined) throw new FleetError('not-found', `no member ${name}`)
        return found
      }
      const [a, b] = [view(from), view(to ?? fake.id)]
      const near = [a, b].find(each => each.id !== fake.id)!
      const measured = [a, b].some(each => each.id === fake.id)
      if (near.estimatedRttMs === null) throw new FleetError('not-found', `${near.name} has no network coordinate yet`)
      return {
        from: { node: a.id, name: a.name },
        to: { node: b.id, name: b.name },
        rttMs: measured ? near.rttMs! : near.estimatedRttMs,
        measured,
        estimatedRttMs: near.estimatedRttMs,
      }
    },
    'GET /v1/services'({ query: { service: name } }) {
      trip()
      return { services: fake.services.filter(({ service }) => name === undefined || service === name) }
    },
    'GET /v1/sd/prometheus'({ query: { service: name } }) {
      trip()
      return scrapeTargets(fake.services.filter(({ service }) => name === undefined || service === name))
    },
    'GET /v1/promises'({ query: { node } }) {
      trip()
      return {
        promises: fake.promises.filter(each => node === undefined || each.nodeName === node || each.node === node),
      }
    },
    async 'POST /v1/promises/:name/report'({ params: { name }, body: { problem } }) {
      if (!fake.promises.some(({ promise }) => promise === name))
        throw new FleetError('not-found', `no promise ${name}`)
      fake.reports.push(problem === undefined ? name : `${name}: ${problem}`)
      return {}
    },
  }) satisfies Partial<ApiHandlers>

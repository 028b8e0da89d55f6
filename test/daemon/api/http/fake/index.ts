import type { ApiHandlers } from '../../../../../daemon/api/http/index.ts'
import {
  type Address,
  type Authority,
  type EventRecord,
  FleetError,
  type ImageDetail,
  type Info,
  type Millis,
} from '../../../../../protocol/index.ts'
import { eventCalls } from './events.ts'
import type { Fake, Ground, State } from './fake.ts'
import { imageCalls } from './images.ts'
import { keepingCalls } from './keeping.ts'
import { memberCalls } from './members.ts'
import { nodeCalls } from './node.ts'
import { rolloutCalls } from './rollouts.ts'
import { CHECKUP, IDLE, member, nodeId } from './samples.ts'
import { UNFAKED_ROUTES } from './unfaked.ts'

export type { Fake } from './fake.ts'
export { keptPromise, member, nodeId, RECOVERED } from './samples.ts'

const notFaked = (route: string) => (): never => {
  throw new FleetError('not-found', `there is no ${route} here`)
}

/** Creates fake API handlers whose state the test controls. */
export function fakeService(): Fake {
  const id = nodeId()
  const listeners = new Set<() => void>()
  const tags: Record<string, string> = { role: 'web' }

  const demand = (): Authority => {
    if (fake.authority === undefined) throw new FleetError('unclaimed', 'this daemon belongs to no fleet yet')
    return fake.authority
  }
  const info = (): Info => ({
    id,
    name: 'alpha',
    version: '0.1.0',
    fleet: fake.authority?.fleet ?? null,
    class: 'cloud',
    zone: 'z1',
    group: 'web',
    tags,
    epoch: 1,
    services: [],
    addresses: ['/ip4/192.0.2.10/tcp/7946' as Address],
    api: ['unix:/run/fleetd.sock'],
    dataDir: '/var/lib/fleetd',
    taint: [],
    // No process has this pid, so the daemon appears to have exited.
    pid: 4_194_305,
    startedAt: 1_700_000_000_000 as Millis,
  })
  const find = (ref: string): ImageDetail => {
    const image = [...fake.images.values()].find(
      image => image.digest.startsWith(ref) || `${image.name}:${image.version}` === ref,
    )
    if (image === undefined) throw new FleetError('not-found', `no image ${ref}; see: fleetctl image list`)
    return image
  }
  const trip = (): void => {
    const error = fake.failNext
    fake.failNext = undefined
    if (error !== undefined) throw error
  }

  const fake: State = {
    id,
    authority: undefined,
    services: [],
    promises: [],
    reports: [],
    members: [
      member('alpha', { id, rttMs: null, estimatedRttMs: null }),
      member('beta', { zone: 'z2' }),
      member('gamma'),
    ],
    images: new Map(),
    plans: [],
    orders: [],
    status: IDLE,
    history: [],
    checkup: CHECKUP,
    nodeOrders: [],
    divergence: undefined,
    refuseOrder: undefined,
    drain: null,
    log: [],
    push(change) {
      fake.status = { ...fake.status, ...change }
      for (const listener of [...listeners]) listener()
    },
    events: [],
    deliver(name, payload = new Uint8Array(), coalesce = false) {
      const cursor = fake.events.length + 1
      const event: EventRecord = {
        cursor,
        author: id,
        authorName: 'alpha',
        seq: cursor,
        ltime: cursor + 4,
        name,
        payload,
        coalesce,
        at: 1_700_000_000_000 as Millis,
      }
      fake.events.push(event)
      for (const listener of [...listeners]) listener()
      return event
    },
    denied: [],
    revoked: [],
    recovery: undefined,
    copiesOrder: undefined,
    left: false,
    token: undefined,
    damaged: [],
    asked: [],
    answers: [],
    dismissed: [],
    happened: [],
    failNext: undefined,
    hang: undefined,
    aborted: 0,
  }
  const ground: Ground = { fake, tags, listeners, trip, demand, find, info }
  const handlers: ApiHandlers = {
    // Stub out the routes that are only tested against real daemons.
    ...(Object.fromEntries(Object.keys(UNFAKED_ROUTES).map(name => [name, notFaked(name)])) as Record<
      keyof typeof UNFAKED_ROUTES,
      () => never
    >),
    ...nodeCalls(ground),
    ...memberCalls(ground),
    ...eventCalls(ground),
    ...imageCalls(ground),
    ...rolloutCalls(ground),
    ...keepingCalls(ground),
  }
  return Object.assign(fake, { handlers })
}

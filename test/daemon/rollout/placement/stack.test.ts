import { describe, expect, test } from 'vitest'
import { draftPlacement } from '../../../../daemon/rollout/placement/draft.ts'
import { requirementsOf } from '../../../../daemon/rollout/placement/requirements.ts'
import { placeStack } from '../../../../daemon/rollout/placement/stack.ts'
import { type Digest, millis, type NodeId, type Placement } from '../../../../protocol/index.ts'
import { appState, type PlacementView, type Requirements, reassignment } from '../../../../rollout/index.ts'
import { member } from '../../../rollout/duties/voter.ts'
import { image, knownPlans, NODES, NOW } from '../../../rollout/ledger/fixtures.ts'
import { group } from '../../../rollout/ledger/group.ts'

const HOSTS = { a: NODES[0]!, b: NODES[1]!, c: NODES[2]! }
type Host = keyof typeof HOSTS
const GIB = 2 ** 30

/** A service's run settings and placement. Every host has 4 GiB. */
interface Service extends Partial<Placement> {
  readonly volumes?: string[]
  readonly port?: number
  readonly gib?: number
}

const placementOf = ({ replicas = 1, tags = [], hosts = [], failover = null }: Service): Placement => ({
  replicas,
  tags,
  hosts,
  failover,
})

function releaseOf({ volumes = [], port, gib = 0 }: Service) {
  const run = { stack: 'shop', sharedVolumes: volumes, ports: port === undefined ? [] : [`${port}:80`] }
  return { ...requirementsOf('oci', { run } as never), memory: gib * GIB, selects: () => true }
}

const namesOf = (nodes: readonly NodeId[] | undefined): string | undefined =>
  nodes?.map(node => Object.keys(HOSTS)[NODES.indexOf(node)]).join('')

function fleet() {
  const ledger = group('per-app')
  const releases = new Map<Digest, Requirements>()
  const members = Object.entries(HOSTS).map(([name, id]) => member(id, { name, memory: 4 * GIB }))
  const view = (): PlacementView => ({
    value: ledger.value,
    members,
    plans: knownPlans,
    now: NOW,
    watchingSince: millis(0),
    labelsOf: ({ name }) => ({ name, matches: () => true }),
    requirements: { of: digest => releases.get(digest) ?? { memory: 0 }, plans: knownPlans },
  })
  const self = {
    ledger,
    members,
    view,
    runs(layer: string, host: Host, service: Service = {}, data?: 'with data') {
      const [node, placement] = [HOSTS[host], placementOf(service)]
      releases.set(image(layer), releaseOf(service))
      ledger.roll(layer, { layer, roster: [node], placement, ...(placement.replicas && { assignment: [node] }) })
      const completed = ledger.value.generation
      const to = { generation: completed, hosts: [{ node, name: host }] }
      if (data !== undefined) ledger.act({ type: 'record-data', app: layer, completed, from: null, to })
      return self
    },
    undeployed(layer: string, host: Host, service: Service) {
      self.runs(layer, host, service, 'with data')
      releases.set(image(`${layer}:undeployed`), releaseOf(service))
      ledger.roll(`${layer}:undeployed`, { layer, roster: [HOSTS[host]], placement: null })
      return self
    },
    draft: (layer: string, service: Service, chosen?: readonly NodeId[]) =>
      draftPlacement(view(), ledger.app(layer), placementOf(service), releaseOf(service), chosen),
    /** Places a stack, and returns the hosts in each app's plan, as fleetctl drafts it afterwards. */
    async place(services: Record<string, Service>): Promise<Record<string, string | undefined>> {
      const apps = Object.entries(services).map(([layer, service]) => ({
        layer,
        placement: placementOf(service),
        release: releaseOf(service),
      }))
      const chosen = await placeStack(view(), apps, (within, { layer, placement, release }) =>
        draftPlacement(within, appState(within.value, layer), placement, release),
      )
      const drafted = apps.map(async ({ layer }) => {
        const { hosts } = await self.draft(layer, services[layer]!, chosen.get(layer))
        return [layer, namesOf([...hosts])]
      })
      return Object.fromEntries(await Promise.all(drafted))
    },
  }
  return self
}

const UPLOADS = { volumes: ['uploads'] }
const MOVABLE = { failover: 60_000 }

describe('apps that share a volume', () => {
  test('run together, also through a third, while others spread out', async () => {
    const services = { web: UPLOADS, backup: { volumes: ['db'] }, cache: {}, worker: { volumes: ['uploads', 'db'] } }
    expect(await fleet().place(services)).toEqual({ web: 'a', backup: 'a', worker: 'a', cache: 'b' })
  })

  test('follow the one with a placement of its own', async () => {
    expect(await fleet().place({ web: UPLOADS, db: { ...UPLOADS, hosts: ['c'] } })).toEqual({ web: 'c', db: 'c' })
  })

  test('follow one that is placed by name without replicas', async () => {
    const db = { ...UPLOADS, replicas: null, hosts: ['c'] }
    expect(await fleet().place({ web: UPLOADS, db })).toEqual({ web: 'c', db: 'c' })
  })

  test.each([{}, MOVABLE])('move to the one with data (%j)', async rest => {
    const ledger = fleet().runs('web', 'a', rest).runs('db', 'c', UPLOADS, 'with data')
    expect(await ledger.place({ web: { ...UPLOADS, ...rest }, db: UPLOADS })).toEqual({ web: 'c', db: 'c' })
  })

  test('follow a predecessor with another name, or an app that does not change', async () => {
    const ledger = fleet().runs('postgres', 'c', UPLOADS, 'with data')
    expect(await ledger.place({ db: UPLOADS })).toEqual({ db: 'c' })
    expect(namesOf((await ledger.draft('db', UPLOADS)).change.assignment)).toBe('c')
  })

  test('follow an undeployed predecessor to its data', async () => {
    const ledger = fleet().undeployed('postgres', 'c', UPLOADS)
    expect(await ledger.place({ db: UPLOADS })).toEqual({ db: 'c' })
    await expect(ledger.place({ db: { ...UPLOADS, hosts: ['a'] } })).rejects.toThrow(/undeploy postgres --purge/)
  })

  test('are not tied to an undeployed predecessor once they run, or once its host has left', async () => {
    const moved = fleet().undeployed('postgres', 'c', UPLOADS).runs('db', 'a', UPLOADS)
    expect(await moved.place({ db: UPLOADS })).toEqual({ db: 'a' })
    const orphaned = fleet().undeployed('postgres', 'c', UPLOADS)
    orphaned.members[2] = { ...orphaned.members[2]!, status: 'left' }
    expect(await orphaned.place({ db: UPLOADS })).toEqual({ db: 'a' })
  })

  test('go to a host that has the ports and the memory for all of them', async () => {
    const services = { web: { ...UPLOADS, port: 80, gib: 1 }, db: { ...UPLOADS, port: 5432, gib: 2 } }
    const ledger = fleet().runs('one', 'a', { port: 5432 }).runs('two', 'b', { gib: 2 }).runs('three', 'c')
    expect(await ledger.place(services)).toEqual({ web: 'c', db: 'c' })
  })

  test('fail over to the same host', () => {
    const shared = { ...UPLOADS, ...MOVABLE }
    const { ledger, members, view } = fleet().runs('web', 'b', shared).runs('worker', 'a', shared)
    members[0] = { ...members[0]!, status: 'left' }
    expect(namesOf(reassignment(view(), ledger.app('worker')))).toBe('b')
  })

  test.each<[string, ReturnType<typeof fleet>, Record<string, Service>]>([
    ['name different hosts', fleet(), { web: { ...UPLOADS, hosts: ['a'] }, db: { ...UPLOADS, hosts: ['b'] } }],
    ['need the same port', fleet(), { web: { ...UPLOADS, port: 80 }, db: { ...UPLOADS, port: 80 } }],
    [
      'have data on different hosts',
      fleet().runs('web', 'a', {}, 'with data').runs('db', 'b', {}, 'with data'),
      { web: UPLOADS, db: UPLOADS },
    ],
  ])('are refused by name if they %s', async (_, ledger, services) => {
    await expect(ledger.place(services)).rejects.toThrow(/web.* db|db.* web/)
  })
})

describe.each<[string, Service]>([
  ['the same port', { port: 80 }],
  ['most of the memory', { gib: 3 }],
])('apps that need %s', (_, service) => {
  const busy = () => fleet().runs('one', 'b').runs('two', 'b').runs('three', 'c').runs('four', 'c')

  test.each([{}, MOVABLE])('get different hosts (%j)', async rest => {
    const both = { ...service, ...rest }
    expect(await busy().place({ web: both, api: both })).toEqual({ web: 'a', api: 'b' })
  })

  test('are separated if both ran on one host', async () => {
    const both = { ...service, ...MOVABLE }
    const placed = await fleet().runs('web', 'a', MOVABLE).runs('api', 'a', MOVABLE).place({ web: both, api: both })
    expect(Object.values(placed).sort()).toEqual(['a', 'b'])
  })

  test('are refused by name if there are too few hosts', async () => {
    const services = { one: service, two: service, three: service, four: service }
    await expect(fleet().place(services)).rejects.toThrow(/cannot place four|too little memory for four/)
  })
})

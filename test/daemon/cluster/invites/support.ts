import { pino } from 'pino'
import { createInviteRegistry, createInvites } from '../../../../daemon/cluster/invites/index.ts'
import type { InvitesInit } from '../../../../daemon/cluster/invites/invites.ts'
import { createTrust } from '../../../../daemon/cluster/trust/index.ts'
import type { RequestHandler } from '../../../../daemon/network/network.ts'
import {
  certify,
  FleetError,
  generateKeyPair,
  INVITE,
  INVITE_REVOCATION,
  type Invite,
  type InviteToken,
  type KeyPair,
  type NodeId,
  nodeIdOf,
  type Rejection,
  sign,
} from '../../../../protocol/index.ts'
import { at, fleet, HOUR, NOW } from '../../../protocol/fleet.ts'

export const home = fleet()
export const LABELS = { class: 'cloud', group: 'web', zone: 'a', tags: {} } as const

export function token(limits: Partial<Invite> = {}, clock = NOW, signer = home.operator): InviteToken {
  const key = generateKeyPair()
  const invite = sign(INVITE, home.id, clock, { key: key.publicKey, expires: at(HOUR), ...limits }, [signer])
  return { fleet: home.id, chain: [home.first.bytes], invite, key, bootstrap: [] }
}

export const revocationOf = ({ invite }: InviteToken, signer: KeyPair = home.operator) =>
  sign(INVITE_REVOCATION, home.id, NOW, { invite: invite.bytes, reason: 'leaked' }, [signer])

/** Creates a node that joins with the given invite, and returns its ID and certificate. */
export function newcomer(invited: InviteToken, clock = NOW): [NodeId, Uint8Array] {
  const id = nodeIdOf(generateKeyPair().publicKey)
  return [id, certify(invited, id, clock).bytes]
}

export type Host = Awaited<ReturnType<typeof host>>
const running = new Map<NodeId, Map<string, RequestHandler>>()

/** Creates a daemon's trust and invite services, backed by an in-memory disk and network. */
export async function host(joinedWith = token(), disk = new Map<string, Uint8Array>()) {
  const state = {
    now: NOW,
    isAlone: false,
    isNewcomer: false,
    isDiskFull: false,
    failingRequests: 0,
    known: new Set<NodeId>(),
    links: [] as NodeId[],
    rejections: [] as Rejection[],
    log: [] as string[],
    members: new Map<NodeId, Uint8Array>(),
  }
  const registry = createInviteRegistry()
  const trust = createTrust({
    key: generateKeyPair(),
    store: { saveMembership: async () => undefined, saveRevocations: async () => undefined },
    membership: undefined,
    revocations: [],
    now: () => state.now,
    onChange: () => undefined,
    known: node => state.known.has(node),
    alone: () => state.isAlone,
    isNewcomer: () => state.isNewcomer,
    inviteStatus: registry.status,
    onUse: use => invites.admitted(use),
    onRefused: (_peer, rejection) => void state.rejections.push(rejection),
  })
  await trust.enter(joinedWith, LABELS)
  const services = new Map<string, RequestHandler>()
  running.set(trust.self, services)
  const directory = {
    all: () => [...state.members.keys()].map(id => ({ id, name: 'listed', status: 'alive', features: ['invites'] })),
    members: () => ({ certificateOf: (id: NodeId) => state.members.get(id) }),
  } as unknown as InvitesInit['directory']
  const invites = await createInvites({
    registry,
    trust,
    directory,
    now: () => state.now,
    audit: { note: () => undefined },
    log: pino({ level: 'warn' }, { write: line => void state.log.push(line) }),
    files: {
      readFile: async name => disk.get(name),
      async writeDurably(name, bytes) {
        if (state.isDiskFull) throw new FleetError('no-space', 'the disk is full')
        disk.set(name, bytes)
      },
    },
    network: {
      serve: (service, handler) => void services.set(service, handler),
      links: () => state.links,
      async request(peer, service, body) {
        if (state.failingRequests-- > 0) throw new FleetError('timeout', 'no answer')
        return running.get(peer)!.get(service)!(trust.self, body, new AbortController().signal)
      },
    },
  })
  const answer = (node: [NodeId, Uint8Array], dialled = false): string | undefined => {
    const verdict = trust.judge(...node, dialled)
    return verdict.admitted ? 'admitted' : verdict.refusal
  }
  const entry = async ({ invite }: InviteToken) => (await invites.list()).find(({ id }) => id === invite.id)
  return { state, disk, trust, invites, services, answer, entry }
}

export function link(a: Host, b: Host): void {
  a.state.links.push(b.trust.self)
  b.state.links.push(a.trust.self)
  a.invites.linkUp(b.trust.self)
  b.invites.linkUp(a.trust.self)
}

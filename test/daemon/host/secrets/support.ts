import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { NewAuditEntry } from '../../../../daemon/cluster/audit/index.ts'
import { createSecrets, type SecretEntry, type Secrets } from '../../../../daemon/host/secrets/index.ts'
import { type Network, withAddressLookup } from '../../../../daemon/network/index.ts'
import type { MemberSnapshot } from '../../../../membership/index.ts'
import {
  type KeyPair,
  type NodeId,
  SECRET,
  SECRET_SALT_BYTES,
  type Secret,
  sha256,
  sign,
} from '../../../../protocol/index.ts'
import { at, fleet, HOUR, type Node, node } from '../../../protocol/fleet.ts'
import { memberView } from '../../../support/members.ts'
import { createMemoryHub } from '../../../support/memory-network.ts'
import { admissionOf, quiet, recorder } from '../../network/support.ts'

export const never = new AbortController().signal

export interface Host extends Node {
  readonly name: string
  readonly dir: string
  readonly notes: NewAuditEntry[]
  group: string
  network: Network
  secrets: Secrets
}

/** A test fleet on an in-memory network. Each host runs the real secrets service in a temporary directory. */
export class Site {
  readonly fleet = fleet()
  authority = this.fleet.authority
  private readonly hub = createMemoryHub()
  private readonly hosts: Host[] = []
  private readonly members = new Map<NodeId, MemberSnapshot>()
  private clock = 0

  /** Adds and starts a host. `invitedTo` is the group in its invite, and `claims` is the group that it advertises. */
  async add(name: string, invitedTo: string | undefined, claims = invitedTo ?? 'web', rest = {}): Promise<Host> {
    const dir = await mkdtemp(join(tmpdir(), 'fleetd-secrets-'))
    const identity = node(this.fleet, invitedTo === undefined ? rest : { group: invitedTo })
    const host = { ...identity, name, dir, notes: [], group: claims } as unknown as Host
    this.hosts.push(host)
    await this.start(host)
    return host
  }

  /** Initializes the host's secrets without starting its network. */
  async open(host: Host): Promise<void> {
    host.network = withAddressLookup(
      this.hub.createNetwork({ key: host.key, admission: admissionOf(host.key, 'fleet') }),
      id => this.members.get(id)?.addresses ?? [],
    )
    host.secrets = await createSecrets({
      dataDir: { path: host.dir },
      network: host.network,
      trust: {
        authority: () => this.authority,
        demand: () => this.authority,
        credentials: () => ({ fleet: this.fleet.id, certificate: host.certificate }),
      },
      roster: { all: () => [...this.members.values()], find: id => this.members.get(id) },
      audit: { note: note => void host.notes.push(note) },
      group: () => host.group,
      now: () => at(100 * HOUR),
      log: quiet,
    })
  }

  async start(host: Host): Promise<void> {
    await this.open(host)
    await host.network.start(recorder())
    const { id, name, group, network } = host
    this.members.set(id, memberView(name, { id, group, addresses: network.addresses(), features: ['releases'] }))
    host.secrets.start()
  }

  meter({ id }: Host): void {
    this.members.set(id, { ...this.members.get(id)!, metered: true })
  }

  async stop(host: Host): Promise<void> {
    await host.secrets.stop()
    await host.network.stop()
    this.members.set(host.id, { ...this.members.get(host.id)!, status: 'failed' })
  }

  /**
   * Signs a new version of the secret TOKEN in group web, dated an hour after the previous version. A null value
   * deletes the secret.
   */
  entry(value: string | null, rest: Partial<Secret> = {}, by: KeyPair = this.fleet.operator): SecretEntry {
    const payload = value === null ? null : Buffer.concat([randomBytes(SECRET_SALT_BYTES), Buffer.from(value)])
    const body = { group: 'web', name: 'TOKEN', payload: payload && sha256(payload), hosts: [], keep: [], ...rest }
    this.clock = Math.min(this.clock + HOUR, 99 * HOUR)
    return { statement: sign(SECRET, this.fleet.id, at(this.clock), body, [by]), payload }
  }

  async close(): Promise<void> {
    for (const host of this.hosts) await this.stop(host)
    for (const { dir } of this.hosts) await rm(dir, { recursive: true })
  }
}

export const filesOf = async ({ dir }: Host): Promise<string[]> =>
  (await readdir(join(dir, 'secrets')).catch(() => [])).map(name => join(dir, 'secrets', name))

export async function holds(host: Host, value: string): Promise<boolean> {
  const contents = await Promise.all((await filesOf(host)).map(file => readFile(file).catch(() => Buffer.alloc(0))))
  return contents.some(content => content.includes(value))
}

export const resolved = async (host: Host, { statement }: SecretEntry): Promise<string | undefined> =>
  (await host.secrets.resolve({ [statement.body.name]: statement.id }, never))[statement.body.name]

// The mock hosts of `bench scale`. They have keys and sign real statements, but run no daemons.
import { randomBytes } from 'node:crypto'
import { wallClock } from '../../daemon/base/clock.ts'
import {
  type Address,
  AUDIT_HEAD,
  type AuditHead,
  certify,
  type Digest,
  FEATURES,
  HEALTH_REPORT,
  type HealthReport,
  type InviteToken,
  type KeyPair,
  keyPairFromSeed,
  type LayerState,
  millis,
  type NodeId,
  type NodeRecord,
  nodeIdOf,
  type PrivateNetworkRecord,
  packCoordinate,
  RECORD,
  RUNS_RELEASES,
  type Statement,
  SUSPICION,
  type Suspicion,
  sha256,
  sign,
} from '../../protocol/index.ts'

export const GROUP = 'web'
export const APP = 'shop'
const ZONES = ['a', 'b', 'c']
const FAILED_FOR_MS = 10 * 60_000

export interface Release {
  readonly digest: Digest
  readonly version: string
}

export class MockHost {
  readonly key: KeyPair = keyPairFromSeed(randomBytes(32))
  readonly node: NodeId = nodeIdOf(this.key.publicKey)
  readonly name: string
  readonly zone: string
  readonly hasFailed: boolean
  readonly certificate: Uint8Array
  /** The host's part of the private network, if it is on it. */
  network: PrivateNetworkRecord | undefined
  readonly #token: InviteToken
  #seq = 0

  /** Creates the mock host with the given index. Every tenth host simulates a failed member. */
  constructor(token: InviteToken, index: number) {
    this.#token = token
    this.name = `web-${index}`
    this.zone = ZONES[index % ZONES.length]!
    this.hasFailed = index % 10 === 4
    this.certificate = certify(token, this.node, wallClock()).bytes
  }

  /** Signs a new member record. Its higher sequence number refutes any suspicion of the previous record. */
  record(address: Address): Statement<NodeRecord> {
    const { node, name, zone, certificate } = this
    const body: NodeRecord = {
      node,
      name,
      zone,
      certificate,
      epoch: 1,
      seq: ++this.#seq,
      presence: 'here',
      addresses: [address],
      class: 'cloud',
      group: GROUP,
      tags: { role: 'web', rack: name.slice(-2) },
      version: '0.3.0',
      features: [...FEATURES, RUNS_RELEASES],
      services: [{ name: APP, port: 8080, protocol: 'tcp' }],
      ...(this.network && { network: this.network }),
    }
    return sign(RECORD, this.#token.fleet, wallClock(), body, [this.key])
  }

  healthReport({ digest, version }: Release, state: LayerState): Statement<HealthReport> {
    const vector = Array.from({ length: 8 }, () => Math.random() / 1_000)
    const body: HealthReport = {
      node: this.node,
      epoch: 1,
      seq: ++this.#seq,
      health: 'passing',
      reason: '',
      taint: [],
      layers: [{ layer: APP, digest, version, state, progress: 1, health: 'passing' }],
      images: [digest],
      whole: 1,
      coordinate: packCoordinate({ vector, height: 0.000_1, error: 0.2, adjustment: 0 }),
      services: [{ name: APP, health: 'passing', weight: 100 }],
    }
    return sign(HEALTH_REPORT, this.#token.fleet, wallClock(), body, [this.key])
  }

  /** Signs a backdated suspicion, so that the receiver immediately marks the suspected node as failed. */
  suspicionOf({ body: { node, epoch, seq } }: Statement<NodeRecord>): Statement<Suspicion> {
    const since = millis(wallClock() - FAILED_FOR_MS)
    return sign(SUSPICION, this.#token.fleet, since, { subject: node, epoch, seq, evidence: 'refused', since }, [
      this.key,
    ])
  }

  auditHead(): Statement<AuditHead> {
    const body = { node: this.node, epoch: 1, seq: 1, hash: sha256(randomBytes(32)) }
    return sign(AUDIT_HEAD, this.#token.fleet, wallClock(), body, [this.key])
  }
}

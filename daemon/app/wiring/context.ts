import { randomInt } from 'node:crypto'
import type { Logger } from 'pino'
import { type LaunchToken, type Millis, parseLaunchToken, type Random, seededRandom } from '../../../protocol/index.ts'
import { createClock, wholeMillis } from '../../base/clock.ts'
import type { DataDir } from '../../base/state/index.ts'
import { createLatest, type Latest } from '../../base/trusted-clock.ts'
import {
  type Audit,
  type Auditor,
  createAuditor,
  createWitness,
  openAudit,
  type Witness,
} from '../../cluster/audit/index.ts'
import { createHappenings, type Happenings } from '../../cluster/event-bus.ts'
import { createRoster, type Roster } from '../../cluster/members/directory.ts'
import { createTrust, type Labels, type Trust } from '../../cluster/trust/index.ts'
import type { Config } from '../../config/index.ts'
import { createLibp2pNetwork, type Network } from '../../network/index.ts'
import { createVitals, type Vitals } from '../../rollout/health-report.ts'

/** What every part of a daemon stands on. */
export interface Ground {
  /** As the daemon was started. */
  readonly config: Config
  readonly version: string
  readonly dataDir: DataDir
  readonly log: Logger
  readonly now: () => Millis
  /** By what it is judged whether a plan has expired. */
  readonly latest: Latest
  /** The same clock with fractions, for round trips. */
  readonly exactNow: () => Millis
  readonly random: Random
  readonly trust: Trust
  readonly network: Network
  readonly audit: Audit
  readonly witness: Witness
  readonly auditor: Auditor
  readonly happenings: Happenings
  readonly roster: Roster
  readonly vitals: Vitals
  /** How this host came to be; undefined where no other launched it in its place. */
  readonly launched: LaunchToken | undefined
  /** What can change while the daemon runs: the configuration as last reloaded, and what this node says of itself. Written by ./standing.ts alone. */
  readonly present: { settings: Config; labels: Labels }
}

export async function createGround(config: Config, dataDir: DataDir, version: string, log: Logger): Promise<Ground> {
  const exactNow = createClock()
  const now = wholeMillis(exactNow)
  const latest = await createLatest(dataDir, now, log)
  const random = seededRandom(randomInt(2 ** 31))
  const roster = createRoster(random)
  const isAlone = (): boolean => roster.all().every(({ id }) => id === network.self)
  /** Whom it knew when it was ended: after a power cut all of them come back at once, and have invites that are long over. */
  const before = new Set((await dataDir.peers.load()).map(([node]) => node))
  const trust = createTrust({
    key: dataDir.key,
    store: {
      saveMembership: membership => dataDir.fleet.save(membership),
      saveRevocations: revocations => dataDir.revocations.add(revocations),
    },
    membership: await dataDir.fleet.load(),
    revocations: await dataDir.revocations.load(),
    now,
    known: node => roster.knows(node) || before.has(node),
    alone: isAlone,
    onChange: () => network.reconsider(),
  })
  for (const policy of trust.authority()?.chain ?? []) latest.signed(policy.clock)
  const network = createLibp2pNetwork({
    key: dataDir.key,
    listen: config.listen,
    advertise: config.advertise,
    mdns: config.mdns,
    lanOnly: config.lanOnly,
    relay: config.relay,
    admission: trust,
    log,
  })
  let witness: Witness | undefined
  const { epoch } = dataDir
  const audit = await openAudit({
    directory: dataDir.path,
    node: network.self,
    version,
    epoch,
    now,
    log,
    onGrown: () => witness?.grown(),
  })
  witness = await createWitness({
    network,
    trust,
    db: dataDir.db,
    audit,
    epoch,
    knows: roster.knows,
    isListed: node => roster.find(node) !== undefined,
    now,
    random,
    log,
  })
  witness.grown()
  return {
    config,
    version,
    dataDir,
    log,
    now,
    latest,
    exactNow,
    random,
    trust,
    network,
    audit,
    witness,
    auditor: createAuditor({ network, trust, audit, witness, alive: roster.alivePeers, now }),
    happenings: createHappenings(error => log.error({ err: error }, 'somebody who listens to what happens failed')),
    roster,
    vitals: createVitals(roster),
    launched: config.replaces === undefined ? undefined : parseLaunchToken(config.replaces),
    present: {
      settings: config,
      labels: { class: config.class, group: config.group, zone: config.zone, tags: config.tag },
    },
  }
}

import { millis } from '../../../protocol/index.ts'
import { wallClock } from '../../base/clock.ts'
import { createDriftMonitor, type DriftMonitor } from '../../host/drift/index.ts'
import { createEvidence, type EvidenceStore } from '../../host/evidence/index.ts'
import { createHostPromises, type HostPromises } from '../../host/promises/index.ts'
import { createSecrets, type Secrets } from '../../host/secrets/index.ts'
import { createServices, type Services } from '../../host/services/index.ts'
import type { HostAvailability } from '../../rollout/maintenance/availability.ts'
import type { DaemonContext } from './context.ts'
import type { ImageServices } from './images.ts'

/** The parts of daemon/host that all layers share. */
export interface HostServices {
  readonly evidence: EvidenceStore
  readonly services: Services
  readonly promises: HostPromises
  readonly drift: DriftMonitor
  readonly secrets: Secrets
}

export async function createHostServices(
  { node, config, health, memberNetwork }: DaemonContext,
  { store, images, retention }: ImageServices,
  state: HostAvailability,
): Promise<HostServices> {
  const { dataDir, network, trust, directory, audit, now, latest, random, log } = node
  const evidence = await createEvidence({
    directory: dataDir.path,
    network,
    alive: directory.alivePeers,
    isMetered: id => directory.find(id)?.metered === true,
    nameOf: id => (id === network.self ? config.name : (directory.find(id)?.name ?? id)),
    note: audit.note,
    now,
    log,
  })
  const services = createServices({
    config: config.services,
    layer: state.layer,
    drained: state.isOutOfService,
    setting: { cwd: dataDir.path, env: {} },
    onChange: health.changed,
  })
  const promises = await createHostPromises({
    config: config.promises,
    store: dataDir,
    suspended: state.promisesSuspended,
    replace: (layer, reason) => drift.taint(layer, { why: 'promise', reason, by: '', due: millis(0) }),
    setting: { cwd: dataDir.path, env: {} },
    audit,
    onChange: health.changed,
    now,
    log,
  })
  const drift = createDriftMonitor({
    node: network.self,
    name: config.name,
    store,
    images,
    note: audit.note,
    during: retention.during,
    now,
    latest,
    random,
    log,
  })
  const group = (): string => node.labels().group
  const secrets = await createSecrets({
    dataDir,
    network: memberNetwork,
    trust,
    roster: directory,
    audit,
    group,
    now: wallClock,
    log,
  })
  node.subscriptions.links({ linkUp: secrets.linkUp })
  return { evidence, services, promises, drift, secrets }
}

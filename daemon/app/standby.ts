// Standby mode. On a full or read-only disk the daemon cannot persist a new epoch, so it must not contact the fleet. It
// still runs the installed programs. Once the disk is writable, the daemon starts normally and adopts those programs.
import { randomInt } from 'node:crypto'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { decode, type FleetError, LIMITS, millis, nodeIdOf, seededRandom } from '../../protocol/index.ts'
import { type DataDir, type DataDirView, isUnwritable, LAYERS, openDataDir, viewDataDir } from '../base/state/index.ts'
import { timeLimit } from '../base/time-limit.ts'
import { createMemberDirectory } from '../cluster/members/directory.ts'
import { createTrust } from '../cluster/trust/trust.ts'
import type { Config } from '../config/index.ts'
import { createLiveConfig } from '../config/live-config.ts'
import { createDriver, type Driver, type LayerConfig, type ProgramHost } from '../host/drivers/index.ts'
import { openPortGuard } from '../host/ports/index.ts'
import { type LocalView, openPrivateNetwork, type PrivateNetwork } from '../host/private-network/index.ts'
import { openStoredSecrets } from '../host/secrets/stored.ts'
import { usableAddresses } from '../network/addresses/advertised.ts'
import { createProgramHost } from '../rollout/apps/index.ts'
import { openBootRecord } from '../rollout/index.ts'
import { storedReleaseLayers } from '../rollout/layer/release-layers.ts'
import { notifyReady } from './sd-notify.ts'
import { networkConfigOf } from './wiring/private-network.ts'

const RETRY_MS = 2_000
const REMINDER_MS = 10 * 60_000
const UNDRAIN_TIMEOUT_MS = 60_000
/** The drivers that start a program. */
const STARTING: readonly LayerConfig['driver'][] = ['process', 'container', 'service']

/**
 * Keeps this host's installed programs running while waiting for the data directory to become writable. Throws `cause`
 * if no daemon has used the directory before.
 */
export async function standBy(config: Config, cause: FleetError, log: Logger): Promise<DataDir> {
  const view = await viewDataDir(config.dataDir).catch(() => Promise.reject(cause))
  const remind = (): void =>
    log.error(
      { event: 'standby' },
      `${cause.message}. Until the data directory is writable, fleetd only runs the installed programs`,
    )
  remind()
  const reminder = setInterval(remind, REMINDER_MS)
  const ports = await openPortGuard({ dataDir: view.path, log })
  const { host, network } = await openHost(config, view, log)
  const drivers = await startDrivers(config, view, { ...host, ports, network }, log)
  network?.watch(() => localViewOf(drivers))
  const drained = new Set((await shouldUndrain(view, log)) ? drivers : [])
  // Report readiness even in standby, or systemd would time out and restart the service.
  void notifyReady(log)
  try {
    for (;;) {
      await sleep(RETRY_MS)
      const dataDir = await openDataDir(config.dataDir, log).catch(error => {
        if (!isUnwritable(error)) throw error
      })
      if (dataDir !== undefined) return dataDir
      await undrainHealthy(drained, log)
    }
  } finally {
    clearInterval(reminder)
    await Promise.allSettled(drivers.map(driver => driver.stop({ leaveRunning: true })))
    await ports?.stop()
    await network?.stop({ leave: false })
  }
}

async function startDrivers(config: Config, view: DataDirView, host: ProgramHost, log: Logger): Promise<Driver[]> {
  const root = join(view.path, LAYERS)
  const released = (config.releases ?? view.acceptsReleases) ? await storedReleaseLayers(root) : []
  const common = { host, node: nodeIdOf(view.key.publicKey), random: seededRandom(randomInt(2 ** 31)) }
  const drivers: Driver[] = []
  for (const layer of new Set([...Object.keys(config.layers), ...released])) {
    const configured = config.layers[layer]
    if (configured !== undefined && !STARTING.includes(configured.driver)) continue
    const driver = createDriver(configured, {
      ...common,
      layer,
      directory: join(root, layer),
      log: log.child({ layer }),
    })
    await driver.start().then(
      () => drivers.push(driver),
      error => log.error({ err: error, layer }, `cannot start layer ${layer}`),
    )
  }
  return drivers
}

async function openHost(
  config: Config,
  view: DataDirView,
  log: Logger,
): Promise<{ host: ProgramHost; network: PrivateNetwork | undefined }> {
  const refuse = (): Promise<void> =>
    Promise.reject(new Error('cannot save fleet membership changes: the data directory is not writable'))
  const trust = createTrust({
    key: view.key,
    store: { saveMembership: refuse, saveRevocations: refuse },
    membership: await view.fleet.load(),
    revocations: await view.revocations.load(),
    now: () => millis(Date.now()),
    known: () => false,
    alone: () => true,
    onChange: () => undefined,
  })
  const live = createLiveConfig(config, { store: view, trust, directory: createMemberDirectory(seededRandom(0)), log })
  const secrets = await openStoredSecrets(view.path, trust.authority(), log)
  const host = createProgramHost({ config, labels: live.expectedLabels, images: { get: () => undefined }, secrets })
  const { group } = await live.expectedLabels()
  const network = await openPrivateNetwork({
    self: nodeIdOf(view.key.publicKey),
    dataDir: view.path,
    config: networkConfigOf(config),
    log,
    isStandby: true,
    members: () => [],
    group: () => group,
    isRevoked: id => trust.authority()?.revoked.has(id) === true,
    announce: () => undefined,
  })
  return { host: { ...host, usableAddresses: () => usableAddresses(config) }, network }
}

function localViewOf(drivers: readonly Driver[]): LocalView {
  const apps = drivers.map(driver => ({
    instances: driver.settings().privateInstances,
    health: driver.health().health,
    isWithdrawn: false,
  }))
  return { apps, services: [] }
}

/** Whether to undrain the host: true if it was drained by a shutdown, and has no operator drain or reboot lock. */
async function shouldUndrain(view: DataDirView, log: Logger): Promise<boolean> {
  for (const name of ['drain', 'reboot']) {
    const bytes = await view.readFile(name)
    if (bytes !== undefined && decode(bytes, LIMITS.record) !== null) return false
  }
  return (await openBootRecord(view, log)).wasDrained
}

async function undrainHealthy(drained: Set<Driver>, log: Logger): Promise<void> {
  for (const driver of drained) {
    if (driver.health().health !== 'passing') continue
    await driver.undrainHost({ isRestarted: true }, timeLimit(UNDRAIN_TIMEOUT_MS)).then(
      () => drained.delete(driver),
      error => log.warn({ err: error }, 'an undrain hook failed; retrying'),
    )
  }
}

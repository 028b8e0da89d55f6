import { setTimeout as sleep } from 'node:timers/promises'
import type { Logger } from 'pino'
import { FleetError, layerLimitIn, toFleetError } from '../../protocol/index.ts'
import type { NodeDeps } from '../api/deps.ts'
import { assertCanListen } from '../api/listen-check.ts'
import type { LogTap } from '../base/log.ts'
import type { DataDir } from '../base/state/index.ts'
import { nextTurn } from '../base/turns.ts'
import { bootstrap } from '../cluster/bootstrap.ts'
import type { NodeContext } from '../cluster/node-context.ts'
import type { Config } from '../config/index.ts'
import { createLedger } from '../ledger/index.ts'
import { compileSelectors, createImageDemand, createLayerSet, labelsOf, type StopRequest } from '../rollout/index.ts'
import {
  createCluster,
  createDaemonContext,
  createHost,
  createImageServices,
  createRolloutServices,
  type Servers,
  startServers,
  wireAlerts,
  wireHandlers,
} from './wiring/index.ts'

/** Time for the response to a leave request to reach its client before the servers close. */
const RESPONSE_GRACE_MS = 100

/** The interface through which main.ts controls a running daemon. */
export interface RunningDaemon {
  readonly config: Config
  readonly node: Pick<NodeContext, 'network' | 'trust' | 'labels'>
  readonly servers: Pick<Servers, 'api' | 'apiFingerprint' | 'web'>
  /** Applies the RELOADABLE settings. Throws `unauthorized` if the invite forbids a tag. */
  reload(next: Config): void
  /** Runs each handler once for the user events from before this node joined. */
  replayEvents(): void
  /** Whether a layer is switching to another system, which may reboot the host. */
  isRebooting(): boolean
  /** Drains the host and stops its programs. Afterwards, only `stop` may be called. */
  readonly shutDown: NodeDeps['shutDown']
  /** Stops the daemon. With `leave`, it first leaves the fleet, and also stops the host's programs. */
  stop(options: { leave: boolean }): Promise<void>
}

/** Builds the parts of the daemon and starts them. */
export async function startFleetd(
  config: Config,
  dataDir: DataDir,
  version: string,
  log: Logger,
  logTap: LogTap,
  { requestStop, shutDown }: { requestStop(request: StopRequest): void } & Pick<NodeDeps, 'shutDown'>,
): Promise<RunningDaemon> {
  const context = await createDaemonContext(config, dataDir, version, log)
  const { node, live } = context
  const { network, now, random } = node
  const handlers = await wireHandlers(context)
  const layers = createLayerSet(() => layerLimitIn(node.directory.all()))
  const selectors = { compileSelectors, labelsOf }
  const ledger = createLedger(node, { holdsPermit: layers.holdsPermit, selectors }, config.voterTimeout)
  let servers: Servers | undefined
  const demand = createImageDemand(node, ledger, layers)
  const imageServices = await createImageServices(context, {
    ...demand,
    // Until the servers have started, return undefined to block image garbage collection, because the OCI registry must
    // first protect its staged blobs.
    inUse: () => servers && demand.inUse(),
  })
  const host = await createHost(context, { imageServices, ledger, layers, requestStop })
  const rolloutServices = await createRolloutServices(node, { ledger, layers, host }, imageServices)
  live.onTagsChanged(rolloutServices.rollouts.tagsChanged)
  const cluster = createCluster(context, { handlers, imageServices, ledger, host })
  const alerts = await wireAlerts(context, { ledger, host, cluster })
  let moved: Promise<string[]> | undefined
  const moveData: NodeDeps['moveData'] = keepsData => {
    if (keepsData) {
      host.evacuation.stay()
      moved = Promise.resolve(host.evacuation.dataProgress().apps)
    }
    if (moved !== undefined) return moved
    const mine = host.evacuation.moveData().catch(error => {
      if (moved === mine) moved = undefined
      const { code, message } = toFleetError(error)
      throw new FleetError(code, `${message}; to leave without moving it, add --keep-data`)
    })
    moved = mine
    return mine
  }
  let prepared: ReturnType<NodeDeps['prepareToLeave']> | undefined
  const prepareToLeave: NodeDeps['prepareToLeave'] = () =>
    (prepared ??= moveData()
      // A signal or a Serf client has asked for the leave, and cannot be refused.
      .catch(err => log.error({ err }, 'leaving the fleet with data that has not moved'))
      .then(host.evacuation.beforeLeave)
      .then(host.giveUpPermit)
      .then(ledger.voters.leave))
  const nodeDeps: NodeDeps = {
    config,
    version,
    dataDir,
    logTap,
    now,
    requestStop,
    shutDown,
    startedAt: now(),
    labels: node.labels,
    prepareToLeave,
    moveData,
    dataProgress: host.evacuation.dataProgress,
    movingApps: host.evacuation.pending,
    api: () => servers?.api() ?? [],
    apiFingerprint: () => servers?.apiFingerprint(),
  }

  await nextTurn()
  await network.start(node.subscriptions.dispatcher)
  await assertCanListen(nodeDeps)
  await bootstrap(node, cluster.lifecycle, config)
  host.start()
  ledger.voters.start()
  alerts.start()
  const { drift, evidence, promises, secrets } = host.shared
  servers = await startServers(
    {
      node: nodeDeps,
      cluster,
      images: imageServices,
      host: {
        handlers,
        drift,
        evidence,
        promises,
        secrets,
        logs: host.logs,
        usage: host.usage,
        oneOffs: host.oneOffs,
        data: host.data,
        privateNames: host.privateNetwork,
      },
      rollouts: rolloutServices,
      alerts,
    },
    { eventHandlers: () => live.settings().eventHandler.map(({ text }) => text), random, log },
  )

  return {
    config,
    node,
    servers,
    replayEvents: handlers.replay,
    isRebooting: () => layers.all.some(layer => layer.isRebooting()),
    shutDown: host.shutDown,
    reload(next) {
      live.reload(next)
      void servers.renew()
    },
    async stop({ leave }) {
      ledger.voters.stop()
      if (leave) await prepareToLeave()
      await alerts.stop()
      const handlersStopped = handlers.stop()
      // Give the API time to answer the leave request before it closes. `leave()` takes half a second, which is enough.
      // If membership is not running, sleep instead.
      if (leave) await (node.directory.members()?.leave() ?? sleep(RESPONSE_GRACE_MS))
      await servers.close()
      cluster.queries.stop()
      ledger.stop()
      rolloutServices.rollouts.stop()
      await cluster.lifecycle.close()
      await host.stop({ leave })
      await imageServices.stop()
      await network.stop()
      await handlersStopped
      await context.witness.stop()
      await node.audit.stop()
      await node.latest.stop()
      await dataDir.close()
    },
  }
}

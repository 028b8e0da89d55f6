import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from 'pino'
import { EXIT_CODE, FleetError, toFleetError } from '../../protocol/index.ts'
import { isOutOfDescriptors } from '../base/descriptors.ts'
import { createLog } from '../base/log.ts'
import { type DataDir, isUnwritable, openDataDir } from '../base/state/index.ts'
import { favourSpeed } from '../base/v8-flags.ts'
import { type Config, defaultDataDir, loadConfig } from '../config/index.ts'
import type { AgentConfig } from '../config/serf/index.ts'
import type { StopRequest } from '../rollout/index.ts'
import { type RunningDaemon, startFleetd } from './fleetd.ts'
import { askLauncherForTime, stopLauncher } from './launcher.ts'
import { createReload } from './reload.ts'
import { extendStopTimeout, notify, notifyReady } from './sd-notify.ts'
import { withSerfTokenFile } from './serf-token.ts'
import { warnOfMissingSocket } from './unit-socket.ts'

declare const __VERSION__: string | undefined
const VERSION = typeof __VERSION__ === 'undefined' ? '0.0.0-source' : __VERSION__

/** How long a stop may take before the process exits anyway. */
const STOP_TIMEOUT_MS = 15_000
/** How long leaving the fleet, including stopping the apps, may take before the process exits anyway. */
const LEAVE_TIMEOUT_MS = 180_000
/** Time for the result of a shutdown to reach its client before the servers close. */
const RESPONSE_GRACE_MS = 100
/** A second signal within this time of the first is ignored: it is a duplicate forwarded by the launcher or npm. */
const DUPLICATE_SIGNAL_MS = 1_000

/** Loads the configuration, including Serf's options for `fleetd agent`. Returns undefined if it only printed help. */
async function load(): Promise<AgentConfig | undefined> {
  const argv = process.argv.slice(2)
  if (argv[0] === 'agent') {
    const { loadAgentConfig } = await import('../config/serf/index.ts')
    return loadAgentConfig(argv.slice(1), process.env, VERSION)
  }
  const loaded = await loadConfig(argv, process.env, VERSION)
  return loaded && { ...loaded, notices: [], leavesOn: { SIGINT: true, SIGTERM: false }, replays: false }
}

async function main(): Promise<void> {
  // A closed pipe (`fleetd --help | head`) is not an error.
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error
  })
  const loaded = await load()
  if (loaded === undefined) return
  if (loaded.checkOnly) {
    for (const notice of loaded.notices) process.stdout.write(`${notice}\n`)
    await (await import('./check-config.ts')).assertStartable(loaded.config)
    process.stdout.write('the configuration is good\n')
    return
  }
  const { config } = loaded
  const { log, tap, setLevel } = await createLog(config.logLevel, config.logFormat)
  for (const notice of loaded.notices) log.warn(notice)
  /** The configuration as last applied. */
  let latest = loaded
  let fleetd: RunningDaemon | undefined
  let stopping: 'stop' | 'leave' | undefined
  let shutdown: Promise<readonly string[]> | undefined
  const stop = (request: StopRequest): void => {
    // Ignore the request during a shutdown, which stops the daemon anyway once the apps have stopped.
    if (stopping === undefined && shutdown === undefined) exit(request)
  }
  const exit = ({ leave, restart }: StopRequest): void => {
    stopping = leave ? 'leave' : 'stop'
    // Send STOPPING to systemd only for a plain stop. If it were sent on a restart, systemd would kill the new fleetd
    // too. If it were sent on a leave, systemd would give the apps only 20 s to stop, and then restart fleetd.
    if (restart !== true && !leave) notify('STOPPING=1', log)
    log.info(leave ? 'leaving the fleet' : 'stopping')
    if (leave) askLauncherForTime(log)
    // Exit with 0 after a leave or a shutdown even on failure, because systemd restarts a failed unit.
    const failed = leave || shutdown !== undefined ? 0 : 1
    setTimeout(() => process.exit(failed), leave ? LEAVE_TIMEOUT_MS : STOP_TIMEOUT_MS).unref()
    if (fleetd === undefined) process.exit(0)
    fleetd.stop({ leave }).then(
      () => process.exit(0),
      error => {
        log.error({ err: error }, 'failed to stop cleanly')
        process.exit(failed)
      },
    )
  }
  const shutDown = async (onStep: (step: string) => void): Promise<readonly string[]> => {
    if (shutdown !== undefined) return shutdown
    if (fleetd === undefined || stopping !== undefined)
      throw new FleetError('conflict', `cannot shut down: fleetd is ${fleetd ? 'stopping already' : 'still starting'}`)
    askLauncherForTime(log)
    extendStopTimeout(log)
    shutdown = fleetd.shutDown(onStep)
    try {
      const problems = await shutdown
      for (const problem of problems) log.warn(`shutting down: ${problem}`)
      return problems
    } finally {
      setTimeout(() => {
        if (signalledAt === undefined) stopLauncher(log)
        exit({ leave: false })
      }, RESPONSE_GRACE_MS)
    }
  }
  // When the first signal arrived, used to ignore a duplicate. A signal can arrive twice because a terminal, or a unit
  // with KillMode=control-group, signals both fleetd and its parent, which forwards the signal to fleetd.
  let signalledAt: number | undefined
  const onSignal = (signal: 'SIGINT' | 'SIGTERM'): void => {
    if (signalledAt !== undefined && performance.now() - signalledAt <= DUPLICATE_SIGNAL_MS) return
    // Exit at once on the second signal. A leave requested through the API does not count as a first signal.
    if (signalledAt !== undefined) process.exit(1)
    signalledAt = performance.now()
    // Stay in the fleet if the SIGTERM comes from a reboot into a new system image, because leaving would release the
    // permit that the host holds for the reboot.
    const leave = latest.leavesOn[signal] && !(signal === 'SIGTERM' && fleetd?.isRebooting() === true)
    if (stopping === 'leave' || (stopping === undefined && leave))
      notify(`EXTEND_TIMEOUT_USEC=${LEAVE_TIMEOUT_MS * 1_000}`, log)
    stop({ leave })
  }
  process.on('SIGINT', onSignal)
  process.on('SIGTERM', onSignal)
  let read = loaded
  const reload = createReload({
    running: config,
    async load() {
      read = (await load())!
      return read.config
    },
    apply(next) {
      fleetd?.reload(next)
      setLevel(next.logLevel)
      for (const notice of read.notices) if (!latest.notices.includes(notice)) log.warn(notice)
      latest = read
    },
    notify: { began: () => notify('RELOADING=1', log), ended: async () => void notifyReady(log) },
    log,
  })
  process.on('SIGHUP', () => {
    // Skip the reload during startup: the configuration was just read, and systemd expects no reload notification.
    if (fleetd === undefined) log.warn('ignoring SIGHUP: the daemon is not ready yet; send it again later')
    else void reload()
  })
  process.on('unhandledRejection', error =>
    log.error({ err: error }, 'unhandled promise rejection; please report this bug'),
  )
  process.on('uncaughtException', error => {
    if (isOutOfDescriptors(error)) return log.error({ err: error }, 'out of file descriptors; raise LimitNOFILE')
    log.fatal({ err: error }, 'uncaught exception; please report this bug')
    process.exit(1)
  })
  const dataDir = await openOrStandBy(config, log)
  fleetd = await startFleetd(await withSerfTokenFile(config, dataDir), dataDir, VERSION, log, tap, {
    requestStop: stop,
    shutDown,
  })
  if (loaded.replays) fleetd.replayEvents()
  warnOfMissingSocket(fleetd.servers.api(), log)
  const { network } = fleetd.node
  log.info({ id: network.self, addresses: network.addresses(), api: fleetd.servers.api() }, 'fleetd ready')
  void notifyReady(log)
  printNextSteps(fleetd, log)
}

async function openOrStandBy(config: Config, log: Logger): Promise<DataDir> {
  try {
    return await openDataDir(config.dataDir, log)
  } catch (error) {
    if (!isUnwritable(error)) throw error
    const { standBy } = await import('./standby.ts')
    return standBy(config, error, log)
  }
}

/** The path of the example app in a source checkout, relative to the directory where `npm start` runs. */
const EXAMPLE = 'examples/hello'

function printNextSteps(fleetd: RunningDaemon, log: Logger): void {
  // Suggest npx if npm started the daemon, because fleetctl is not on the PATH in a source checkout.
  const program = process.env.npm_lifecycle_event === undefined ? 'fleetctl' : 'npx fleetctl'
  const { servers } = fleetd
  const api = servers.api().find(address => address.startsWith('unix:')) ?? servers.api()[0]!
  const fingerprint = servers.apiFingerprint()
  const secured = api.startsWith('https:')
    ? ` --api-token-file ${fleetd.config.apiTokenFile} --api-fingerprint ${fingerprint}`
    : ''
  const ctl = api === `unix:${join(defaultDataDir(), 'fleetd.sock')}` ? program : `${program} --api ${api}${secured}`
  const { trust, network } = fleetd.node
  const lines =
    trust.authority() === undefined
      ? [
          'this daemon belongs to no fleet yet',
          `  create one:      ${ctl} init`,
          `  or join one:     ${ctl} join TOKEN     (from "fleetctl invite" on a member)`,
        ]
      : [
          `node ${network.self} of fleet ${trust.demand().fleet.slice(0, 12)}, reachable at ${network.addresses().join(' ')}`,
          `  deploy an app:   ${ctl} deploy ${existsSync(EXAMPLE) ? `${EXAMPLE}     then: curl localhost:8080` : '--init'}`,
          `  list members:    ${ctl} members`,
          `  add a host:      ${ctl} invite --group ${fleetd.node.labels().group}     then on it: fleetd --join TOKEN`,
        ]
  const page = servers.web()
  const places = [
    `  API:             ${servers.api().join(' ')}`,
    ...(fingerprint === undefined ? [] : [`  certificate:     ${fingerprint}   (fleetctl --api-fingerprint)`]),
    ...(page === undefined ? [] : [`  web page:        http://${page}/`]),
  ]
  for (const line of [...lines, ...places]) {
    if (process.stdout.isTTY) process.stdout.write(`${line}\n`)
    else log.info(line)
  }
}

export function run(): void {
  main()
    .finally(favourSpeed())
    .catch(error => {
      const { code, message } = toFleetError(error)
      process.stderr.write(`fleetd: ${message}\n`)
      process.exit(EXIT_CODE[code])
    })
}

// Lists the settings that give a container power over its host. Each needs the host's consent, and a deployer key cannot
// add one. Where a setting takes names, the harmless ones are listed, so that an unknown name needs consent.
import { FleetError, type RunSettings, settings } from '../../../../protocol/index.ts'
import type { Workload } from '../workload.ts'

/** Docker's default set, less MKNOD and NET_RAW (see flags.ts). */
const PLAIN_CAPABILITIES =
  'AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT'.split(
    ' ',
  )
const PLAIN_SECURITY_OPTION = /^no-new-privileges([:=]true)?$/
/** Other network parameters could turn on IPv6, which the private network does not filter, or forge addresses. */
const PLAIN_SYSCTL =
  /^(kernel\.|fs\.mqueue\.|net\.(unix\.|core\.somaxconn=|ipv4\.(tcp_|ip_local_port_range=|ip_unprivileged_port_start=|ping_group_range=)|ipv6\.conf\.\w+\.disable_ipv6=1$))/
/** The highest limits that let no process run ahead of the host's own. A `nice` limit of 20 is a niceness of 0. */
const PLAIN_ULIMITS: Readonly<Record<string, number>> = { rtprio: 0, nice: 20 }
const DEFAULT_CPU_SHARES = 1024

/** Returns each power as `key: value`. Equal texts mean equal powers. */
export function powersOf(run: RunSettings): string[] {
  const { oomScoreAdj = 0, resources: { cpuShares = 0 } = {} } = run
  const ulimits = Object.entries(run.ulimits ?? {}).flatMap(([name, limit]) => {
    const hard = typeof limit === 'number' ? limit : limit.hard
    return name in PLAIN_ULIMITS && (hard < 0 || hard > PLAIN_ULIMITS[name]!) ? `${name}=${hard}` : []
  })
  const powers = {
    privileged: run.privileged || undefined,
    capAdd: run.capAdd?.map(settings.capabilityName).filter(name => !PLAIN_CAPABILITIES.includes(name)),
    securityOpt: run.securityOpt?.filter(option => !PLAIN_SECURITY_OPTION.test(option)),
    devices: run.devices,
    // A count must not pass for the index of a GPU.
    gpus: Array.isArray(run.gpus) ? run.gpus.map(id => `[${id}]`) : run.gpus,
    runtime: run.runtime,
    networkMode: run.networkMode === 'host' ? 'host' : undefined,
    pid: run.pid,
    ipc: run.ipc,
    uts: run.uts,
    cgroup: run.cgroup,
    userns: run.userns,
    sysctls: Object.entries(run.sysctls ?? {})
      .map(entry => entry.join('='))
      .filter(entry => !PLAIN_SYSCTL.test(entry)),
    ulimits,
    tmpfs: run.tmpfs?.filter(entry => settings.splitTmpfs(entry).options.includes('dev')),
    oomScoreAdj: oomScoreAdj < 0 ? oomScoreAdj : undefined,
    'resources.cpuShares': cpuShares > DEFAULT_CPU_SHARES ? cpuShares : undefined,
  }
  return Object.entries(powers).flatMap(([key, values]) => [values ?? []].flat().map(value => `${key}: ${value}`))
}

/** Throws `refused` if a release asks for power that the host does not give to releases. */
export function assertConsent(
  { run, fromRelease }: Pick<Workload, 'run' | 'fromRelease'>,
  releaseUsers: readonly string[] | undefined,
): void {
  const [power, ...more] = fromRelease && releaseUsers?.includes('root') !== true ? powersOf(run) : []
  if (power === undefined) return
  const others = more.length === 0 ? '' : ` and ${more.length} more such setting${more.length === 1 ? '' : 's'}`
  throw new FleetError(
    'refused',
    `this host does not let releases use "${power}"${others}, which gives power over the host; remove it, or add root to releaseUsers on the host`,
  )
}

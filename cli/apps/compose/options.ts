// Reads the keys of a service that are options of its container, and its limits.
import type { Field } from './field.ts'
import { carry, carryItems, type Service } from './service.ts'
import { durationText, millisecondsOf, sizeOf } from './units.ts'

const TEXTS = { user: 'user', working_dir: 'workingDir', runtime: 'runtime' }
const FLAGS = { init: 'init', read_only: 'readOnly', privileged: 'privileged', tty: 'tty', stdin_open: 'stdinOpen' }
const LISTS = { cap_add: 'capAdd', cap_drop: 'capDrop', group_add: 'groupAdd' }
const NAMESPACES = { pid: 'pid', ipc: 'ipc', uts: 'uts', cgroup: 'cgroup', userns_mode: 'userns' }
const SIGNALS: Readonly<Record<string, string>> = {
  ...{ 1: 'SIGHUP', 2: 'SIGINT', 3: 'SIGQUIT', 9: 'SIGKILL' },
  ...{ 10: 'SIGUSR1', 12: 'SIGUSR2', 15: 'SIGTERM', 28: 'SIGWINCH' },
}
const DEFAULT_CPU_PERIOD = 100_000

const text = (field: Field): string | undefined => field.text() || undefined
const count = (field: Field): number | undefined => field.number() || undefined

export function readOptions(service: Service): void {
  const { field, draft } = service
  for (const [key, setting] of Object.entries(TEXTS)) carry(service, field.get(key), `run.${setting}`, text)
  for (const [key, setting] of Object.entries(FLAGS))
    carry(service, field.get(key), `run.${setting}`, flag => flag.boolean() || undefined)
  for (const [key, setting] of Object.entries(LISTS)) carryItems(service, field.get(key), `run.${setting}`, text)
  for (const [key, setting] of Object.entries(NAMESPACES)) carry(service, field.get(key), `run.${setting}`, namespaceOf)
  carry(service, field.get('stop_signal'), 'run.stopSignal', signal => SIGNALS[Number(signal.text())] ?? text(signal))
  carry(service, field.get('stop_grace_period'), 'run.stopTimeout', time => durationText(millisecondsOf(time)))
  carry(service, field.get('shm_size'), 'run.shmSize', sizeOf)
  carry(service, field.get('oom_score_adj'), 'run.oomScoreAdj', count)
  carryItems(service, field.get('security_opt'), 'run.securityOpt', securityOptionOf)
  carryItems(service, field.get('devices'), 'run.devices', deviceOf)
  for (const [name, value] of field.get('sysctls')?.entries() ?? [])
    value.attempt(() => draft.set(['run', 'sysctls', name], value.text(), value))
  for (const [name, value] of field.get('ulimits')?.entries() ?? [])
    value.attempt(() => draft.set(['run', 'ulimits', name], ulimitOf(value), value))
  // A privileged container may use every device already.
  if (draft.get('run.privileged')) field.ignore('device_cgroup_rules')
  readResources(service)
  readGpus(service)
  field.get('logging')?.attempt(readLogging)
  // These are for `docker compose watch` and `up` in a terminal, or for Windows.
  field.ignore('develop', 'attach', 'isolation', 'cpu_count', 'cpu_percent')
  for (const key of ['mem_swappiness', 'oom_kill_disable'])
    field.get(key)?.warn('this has no effect, as under Docker on a host with cgroup v2')
}

function namespaceOf(field: Field): string | undefined {
  if (['', 'private', 'shareable'].includes(field.text())) return undefined
  if (field.text() === 'host') return 'host'
  throw field.refusal("a container has this namespace to itself, or shares the host's; write host, or remove the key")
}

function securityOptionOf(item: Field): string {
  if (/^seccomp[:=](?!unconfined$|\/)/.test(item.text()))
    throw item.refusal('a seccomp profile is not sent to the hosts; put it there, and give its absolute path')
  return item.text()
}

function deviceOf(item: Field): string {
  if (item.isText) return item.text()
  const [source = '', target, permissions] = ['source', 'target', 'permissions'].map(key => item.get(key)?.text())
  return source.startsWith('/') ? [source, target || source, permissions].filter(Boolean).join(':') : source
}

const ulimitOf = (field: Field): unknown =>
  field.isText ? field.number() : { soft: field.get('soft')?.number(), hard: field.get('hard')?.number() }

function readResources(service: Service): void {
  const { field } = service
  const resources = field.get('deploy')?.get('resources')
  const [limits, reservations] = [resources?.get('limits'), resources?.get('reservations')]
  const set = (key: string, from: Field | undefined, read: (field: Field) => unknown): void =>
    carry(service, from, `run.resources.${key}`, read)
  const period = field.get('cpu_period')?.attempt(count) ?? DEFAULT_CPU_PERIOD
  set('cpus', field.get('cpu_quota'), quota => (quota.number() > 0 ? quota.number() / period : undefined))
  // Where a limit is given twice, `deploy` wins.
  for (const from of [field.get('cpus'), limits?.get('cpus')]) set('cpus', from, count)
  for (const from of [field.get('mem_limit'), limits?.get('memory')]) set('memory', from, sizeOf)
  for (const from of [field.get('pids_limit'), limits?.get('pids')]) set('pids', from, count)
  for (const from of [field.get('mem_reservation'), reservations?.get('memory')]) set('memoryReservation', from, sizeOf)
  set('memorySwap', field.get('memswap_limit'), swap => (swap.text() === '-1' ? -1 : sizeOf(swap)))
  set('cpuShares', field.get('cpu_shares'), count)
  set('cpuset', field.get('cpuset'), text)
  // Only Swarm reserves processors.
  reservations?.ignore('cpus')
}

function readGpus(service: Service): void {
  const { field, draft } = service
  const gpus = field.get('gpus')
  const reserved = field.get('deploy')?.get('resources')?.get('reservations')?.get('devices')?.items() ?? []
  if (gpus?.isText) carry(service, gpus, 'run.gpus', text)
  for (const request of [...(gpus?.isText ? [] : (gpus?.items() ?? [])), ...reserved])
    request.attempt(() => {
      const driver = request.get('driver')?.text() ?? ''
      const ids = request.get('device_ids')
      const number = request.get('count')?.text() ?? 'all'
      const capabilities = request.get('capabilities')
      if (driver === 'cdi') return carryItems(service, ids, 'run.devices', text)
      if (!['', 'nvidia'].includes(driver) || draft.get('run.gpus') !== undefined)
        throw request.refusal('only one request for NVIDIA GPUs is supported; list other devices under "devices"')
      const more =
        capabilities
          ?.items()
          .map(item => item.text())
          .filter(name => name !== 'gpu') ?? []
      if (more.some(name => !['compute', 'utility'].includes(name)))
        capabilities!.warn('to choose the capabilities of the driver, set the variable NVIDIA_DRIVER_CAPABILITIES')
      const wanted = ids?.items().map(item => item.text()) ?? (['all', '-1'].includes(number) ? 'all' : Number(number))
      draft.set('run.gpus', wanted, request)
    })
}

function readLogging(logging: Field): void {
  const driver = logging.get('driver')
  // The options of the drivers that keep logs on the host say how to rotate them, which fleetd does.
  logging.ignore('options')
  if (['', 'json-file', 'local'].includes(driver?.text() ?? '')) return
  if (!['none', 'journald'].includes(driver!.text()))
    throw driver!.refusal('logs are not sent anywhere; remove this, and read them with "fleetctl logs"')
  driver!.warn('fleetd keeps the output of every service; read it with "fleetctl logs"')
}

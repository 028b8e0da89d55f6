// The settings that become flags of a container engine. Engines split many values at commas and colons, and give some
// words a meaning of their own, so each schema accepts only the syntax that podman and Docker read in the same way.
import * as z from 'zod'
import { sizeOf } from './resources.ts'
import { text } from './text.ts'

const MAX_ITEMS = 64
const MAX_LABELS = 256

const listOf = <T extends z.ZodType>(item: T): z.ZodOptional<z.ZodArray<T>> => z.array(item).max(MAX_ITEMS).optional()

const mapOf = <V extends z.ZodType>(name: z.ZodString, value: V, most = MAX_ITEMS) =>
  z
    .record(name, value)
    .refine(map => Object.keys(map).length <= most, `expected at most ${most} entries`)
    .optional()

const matching = (pattern: RegExp, expected: string): z.ZodString =>
  z.string().max(1024).regex(pattern, `expected ${expected}`)

const isIp = (address: string): boolean => z.union([z.ipv4(), z.ipv6()]).safeParse(address).success
const hostName = (most: number): z.ZodString =>
  z
    .string()
    .max(most)
    .regex(/^\w[\w.-]*$/, 'expected a name of letters, digits, "_", "." and "-"')

export const HOST_GATEWAY = 'host-gateway'

/** Splits `NAME:ADDRESS` or `NAME=ADDRESS`. An IPv6 address may be in brackets. */
export function splitExtraHost(entry: string): { name: string; address: string } {
  const [, name = '', address = ''] = /^(\w[\w.-]*)[:=](.*)$/.exec(entry) ?? []
  return { name, address: address.replace(/^\[(.*)\]$/, '$1') }
}

const extraHost = z
  .string()
  .max(320)
  .refine(entry => {
    const { address } = splitExtraHost(entry)
    return address === HOST_GATEWAY || isIp(address)
  }, `expected NAME:ADDRESS or NAME:${HOST_GATEWAY}`)

/** Engines pass options on to mount(2), where one such as `bind` would make it something other than a tmpfs. */
const TMPFS_OPTION =
  /^(r[ow]|(no)?(exec|suid|dev|atime|diratime)|relatime|strictatime|(size|nr_inodes|nr_blocks)=\d+[kmgKMG%]?|mode=[0-7]{1,5}|[ug]id=\d{1,10})$/

export function splitTmpfs(entry: string): { target: string; options: string[] } {
  const [target = '', ...rest] = entry.split(':')
  return { target, options: rest.join(':').split(',').filter(Boolean) }
}

const tmpfs = matching(/^\/[^\p{Cc},:]+(:.*)?$/u, 'an absolute path and any options, such as /tmp:size=64m')
  .refine(entry => {
    const parts = splitTmpfs(entry).target.split('/').filter(Boolean)
    return !parts.some(part => /^\.\.?$/.test(part)) && !/^(dev|proc(\/.*)?)?$/.test(parts.join('/'))
  }, 'expected a path without "." or "..", and other than /, /dev and /proc')
  .refine(
    entry => splitTmpfs(entry).options.every(option => TMPFS_OPTION.test(option)),
    'expected options of a tmpfs, such as size=64m, mode=1777, uid=1000, gid=1000, ro or exec',
  )

/** Podman acts on these labels: it would update the container, or take it for a unit of systemd. */
const RESERVED_LABEL = /^(fleetd\.|io\.containers\.|io\.podman\.|PODMAN_SYSTEMD_UNIT$)/i

const labelName = matching(/^[^\s=#\0][^\s=\0]*$/, 'the name of a label, without spaces or "="').refine(
  name => !RESERVED_LABEL.test(name),
  'this label is reserved for fleetd and the container engine; remove it',
)

/** Both engines refuse any other parameter, since it would apply to the whole host. */
const sysctlName = matching(
  /^(net\.[\w.-]+|fs\.mqueue\.\w+|kernel\.(msgmax|msgmnb|msgmni|sem|shmall|shmmax|shmmni|shm_rmid_forced))$/,
  'a parameter that each container has for itself: net.*, fs.mqueue.*, kernel.msg*, kernel.sem or kernel.shm*; set any other on the host',
)

const ULIMITS = 'core cpu data fsize locks memlock msgqueue nice nofile nproc rss rtprio rttime sigpending stack'.split(
  ' ',
)
const UNLIMITED = -1
const ulimitValue = z.number().min(UNLIMITED).refine(Number.isInteger, 'expected a whole number, or -1 for no limit')
const ulimit = z.union(
  [
    ulimitValue,
    z
      .strictObject({ soft: ulimitValue, hard: ulimitValue })
      .refine(({ soft, hard }) => hard === UNLIMITED || (soft !== UNLIMITED && soft <= hard), 'soft is above hard'),
  ],
  { error: 'expected a whole number, -1 for no limit, or the keys soft and hard' },
)

const capability = matching(/^[A-Za-z][A-Za-z_]*$/, 'a capability such as NET_ADMIN, or ALL')

/** Returns `NET_ADMIN` for `cap_net_admin`. */
export const capabilityName = (written: string): string => written.toUpperCase().replace(/^CAP_/, '')

const device = matching(
  /^(\/[^\s,:]+(:\/[^\s,:]+)?(:[rwm]{1,3})?|[a-z\d][\w.-]*\/[\w.-]+=[\w.:-]+)$/i,
  '/HOST_PATH[:/CONTAINER_PATH][:rwm], or a CDI name such as nvidia.com/gpu=all',
)

const gpus = z.union(
  [
    z.literal('all'),
    z.number().int().min(1).max(MAX_ITEMS),
    z
      .array(matching(/^\w[\w:/-]*$/, "a GPU's index or UUID"))
      .min(1)
      .max(MAX_ITEMS),
  ],
  { error: 'expected all, a number of GPUs, or a list of their ids' },
)

const flag = z.boolean().optional()
const ofHost = z.enum(['host']).optional()

export const containerOptionFields = {
  entrypoint: z.array(text).optional(),
  workingDir: matching(/^\/[^\0]*$/, 'an absolute path').optional(),
  hostname: hostName(64).optional(),
  domainname: hostName(64).optional(),
  labels: mapOf(labelName, text, MAX_LABELS),
  init: flag,
  readOnly: flag,
  tty: flag,
  stdinOpen: flag,
  // With `keep-groups`, podman would pass on the groups of the daemon's user.
  groupAdd: listOf(matching(/^(?!keep-groups$)\w[\w.$-]*$/, "a group's name or id")),
  tmpfs: listOf(tmpfs),
  shmSize: sizeOf(1, 'expected a size such as 256M').optional(),
  sysctls: mapOf(sysctlName, matching(/^[\w \t.:/-]+$/, 'a value without commas')),
  ulimits: mapOf(matching(new RegExp(`^(${ULIMITS.join('|')})$`), `one of ${ULIMITS.join(', ')}`), ulimit),
  oomScoreAdj: z.number().int().min(-1000).max(1000).optional(),
  networkMode: z.enum(['host', 'none']).optional(),
  extraHosts: z.array(extraHost).max(MAX_LABELS).optional(),
  dns: listOf(z.string().refine(isIp, 'expected an IP address')),
  dnsSearch: listOf(matching(/^(\.|\w[\w.-]*)$/, 'a domain')),
  dnsOptions: listOf(matching(/^[a-z][\w-]*(:\d+)?$/, 'an option of resolv.conf, such as timeout:2')),
  capAdd: listOf(capability),
  capDrop: listOf(capability),
  securityOpt: listOf(matching(/^[a-z][a-z-]*([:=][^\p{Cc}]+)?$/u, 'an option such as no-new-privileges')),
  privileged: flag,
  devices: listOf(device),
  gpus: gpus.optional(),
  runtime: matching(/^\w[\w.-]*$/, 'the name of a runtime that the engine knows, such as nvidia').optional(),
  pid: ofHost,
  ipc: ofHost,
  uts: ofHost,
  cgroup: ofHost,
  userns: ofHost,
}

/** As in Docker, either half may be empty. */
export const containerUser = z
  .string()
  .regex(/^(?=.)(\w[\w.$@+-]{0,63})?(:(\w[\w.$@+-]{0,63})?)?$/, 'expected USER or USER:GROUP')

// Describes the options of a container, and the keys for programs that are meant to end.
import { PROGRAM } from './run.ts'
import type { Note, Notes } from './types.ts'

const CONSENT = "A release needs the host's [consent](../guides/containers.md#power-over-the-host)"
const off = (text: string): Note => ({ text, default: '`false`' })
const shares = (what: string): Note => ({ text: `Share the host's ${what}. ${CONSENT}.`, default: 'its own' })

export const CONTAINER_OPTIONS: Notes = {
  entrypoint: {
    text: "A list that replaces the image's `ENTRYPOINT`, and clears its `CMD`. With `[]`, the command runs by itself.",
    default: "the image's",
  },
  workingDir: { text: 'The directory in which the command starts.', default: "the image's" },
  hostname: { text: "The container's host name. For other apps to find it, use `aliases`.", default: "the engine's" },
  domainname: "The container's NIS domain name.",
  labels: 'Labels on the container. Those that begin with `fleetd.`, `io.containers.` or `io.podman.` are reserved.',
  init: off("Run the engine's init as process 1, which forwards signals and reaps orphans."),
  readOnly: off("Mount the image's files read-only."),
  tty: off('Give the main container a terminal.'),
  stdinOpen: off("Keep the main container's standard input open."),
  groupAdd: 'More groups for the user, as names in the image or as ids.',
  tmpfs:
    'Directories in memory, each as `PATH[:OPTIONS]`, such as `/tmp:size=64m`. They count towards `resources.memory`.',
  shmSize: { text: 'The size of `/dev/shm`, such as `256M`.', default: '`64M`' },
  sysctls: `Kernel parameters of the container's own namespaces. ${CONSENT} for those of routing and interfaces.`,
  ulimits: {
    text: `Limits such as \`nofile\`, each a number or a section. -1 is no limit. ${CONSENT} for \`rtprio\` and \`nice\`.`,
    keys: { soft: 'The limit that the program starts with.', hard: 'The most that it may raise the limit to.' },
  },
  oomScoreAdj: {
    text: `How readily the kernel kills the container when memory runs out. ${CONSENT} below 0.`,
    default: '`0`',
  },
  networkMode: {
    text: `With \`host\`, the container shares the host's interfaces, and with \`none\` it has only loopback. It publishes no \`ports\`, and stays in its \`stack\`. ${CONSENT} for \`host\`.`,
    default: 'an interface of its own',
  },
  extraHosts: 'Lines for `/etc/hosts`, each as `NAME:ADDRESS`. The address `host-gateway` is the host.',
  dns: {
    text: "The name servers to ask. On the private network, the stack's names still resolve.",
    default: "the host's",
  },
  dnsSearch: "Search domains, after the stack's own.",
  dnsOptions: 'Options for `/etc/resolv.conf`, such as `timeout:2`.',
  capAdd: `Capabilities to add, or \`ALL\`. ${CONSENT} for \`MKNOD\`, \`NET_RAW\` and any beyond Docker's default set.`,
  capDrop: 'Capabilities to drop, or `ALL`.',
  securityOpt: `The engine's security options. ${CONSENT} for all but \`no-new-privileges\`.`,
  privileged: off(`Give the container every capability and device. ${CONSENT}.`),
  devices: `Devices of the host, each as \`HOST_PATH[:CONTAINER_PATH][:rwm]\` or as a CDI name. ${CONSENT}.`,
  gpus: `NVIDIA GPUs: \`all\`, a number, or a list of ids. The host needs the NVIDIA Container Toolkit. ${CONSENT}.`,
  runtime: { text: `An OCI runtime that the engine knows. ${CONSENT}.`, default: "the engine's" },
  pid: shares('processes'),
  ipc: shares('shared memory and message queues'),
  uts: shares('name'),
  cgroup: shares('view of cgroups'),
  userns: shares("user ids under Docker's `userns-remap`"),
}

const { text, keys } = PROGRAM.resources as Note

export const CONTAINER_RESOURCES: Note = {
  text,
  keys: {
    ...keys,
    pids: { text: 'The most processes and threads in a container. -1 is no limit.', default: "the engine's" },
    memoryReservation: 'The memory that a container keeps when the host runs short. Placement does not count it.',
    memorySwap: {
      text: "A container's limit for memory and swap together. -1 is any amount of swap.",
      default: 'no swap',
    },
    cpuShares: { text: `A container's weight when cores are busy. ${CONSENT} above 1024.`, default: '`1024`' },
    cpuset: { text: 'The cores that a container may use, such as `0-2,4`.', default: 'all' },
  },
}

export const COMPLETION: Notes = {
  restart: {
    text: 'What follows when the program exits by itself. Except with `always`, exit code 0 means that it has [completed](../guides/jobs.md#programs-that-end). After any other exit, `on-failure` starts it again, `never` does not, and `auto` does once its deploy has succeeded on that host.',
    default: '`always`',
  },
  oneShot: {
    text: 'Run the command once for each deploy, on one host, in the way of `preDeploy`. No program stays running.',
    default: '`false`',
    keys: { timeout: 'After this long the command is stopped, and the deploy fails.' },
  },
}

export const ALIASES: string =
  'More names by which the apps of its stack reach this app. They may hold `_`, `.` and capitals.'

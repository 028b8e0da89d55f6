// Describes the keys of deploy.yaml.
import { MAX_ENVIRONMENTS } from '../../../cli/apps/file/environments.ts'
import { deployFileSchema, NEVER_DROPPED } from '../../../cli/apps/file/file.ts'
import { LIMITS, settings } from '../../../protocol/index.ts'
import { DATA } from './data.ts'
import { FILES } from './files.ts'
import { describeKeys } from './from-zod.ts'
import { ALIASES, COMPLETION, CONTAINER_OPTIONS, CONTAINER_RESOURCES } from './options.ts'
import { ROLLOUT } from './rollout.ts'
import { CONTAINER, CONTAINER_COMMAND, PROGRAM, PROGRAM_COMMAND, SERVICE, SERVICE_PORT } from './run.ts'
import type { Key, Notes } from './types.ts'

const BUILD: Notes = {
  context: 'A directory, relative to the deploy file, or the URL of a Git repository.',
  dockerfile: { text: 'The file to build, relative to the context.', default: '`Dockerfile` or `Containerfile`' },
  dockerfileInline: 'The text of the Dockerfile, in place of `dockerfile`.',
  args: 'Build arguments. Every member of the fleet can read them, so pass no credentials.',
  target: { text: 'The stage of the Dockerfile to build.', default: 'the last stage' },
  platform: { text: 'The platforms to build for, such as `linux/amd64` or `linux/arm/v7`.', default: "this machine's" },
  labels: 'Labels of the image.',
  contexts: 'More contexts by name, for `COPY --from=NAME`: directories relative to the deploy file, or URLs.',
  secrets: {
    text: 'Secrets by id, for `RUN --mount=type=secret`. They stay on this machine.',
    keys: { file: 'A file, relative to the deploy file.', env: 'A variable of the shell.' },
  },
  ssh: 'SSH keys or agent sockets by id, for `RUN --mount=type=ssh`. `default: ""` is the running agent.',
  network: 'The network of `RUN` instructions, such as `host` or `none`.',
  extraHosts: 'Lines for `/etc/hosts` during the build, as `NAME:ADDRESS`.',
  shmSize: 'The size of `/dev/shm` during the build.',
  noCache: 'Builds every step again. The image, and so the release, may then differ each time.',
  pull: 'Looks for newer base images.',
}

const DOMAIN: Notes = {
  name: 'The domain, such as `shop.example.com`.',
  path: {
    text: `A path of up to ${settings.MAX_PATH_SEGMENTS} segments. The app gets the requests for it and below it, with their paths unchanged.`,
    default: 'the whole domain',
  },
  service: { text: 'The service in `run.services` that gets the requests.', default: "the app's only TCP service" },
  certificate: {
    text: "`private` for the group's own authority, or the name of a secret that holds a certificate chain and its key.",
    default: "`private` for a name such as `wiki.internal`, otherwise the ingress's ACME authority",
  },
}

const INGRESS: Notes = {
  httpPort: "The port for redirects and for the certificate authority's challenges.",
  httpsPort: 'The port for HTTPS.',
  bind: { text: 'The address to listen on, such as `${FLEET_ADDRESS}`.', default: 'every address' },
  dns: {
    text: 'The address and port of `fleetd --dns`, for hosts without the resolver.',
    default: "the host's resolver",
  },
  acme: {
    text: "The authority that signs the group's public names.",
    keys: {
      directory: 'The URL of its ACME directory.',
      email: 'The contact address of the account.',
      ca: {
        text: "The root certificate of the directory's own HTTPS server, in PEM form.",
        default: 'the public ones',
      },
    },
  },
}

const RUN: Notes = {
  command: { text: `${PROGRAM_COMMAND} ${CONTAINER_COMMAND}`, default: "a container image's own; a program needs one" },
  ...PROGRAM,
  ...CONTAINER,
  ...FILES,
  ...CONTAINER_OPTIONS,
  ...COMPLETION,
  resources: CONTAINER_RESOURCES,
  aliases: ALIASES,
  user: {
    text: "`auto` for a user that no other app has, or `USER` or `USER:GROUP`, as names or numbers. Apps that share a user can read each other's data and secrets. A daemon that is not root runs every program as itself. For a container, this is a user inside it.",
    default: "`nobody`, or a container image's user",
  },
  network: {
    text: 'With `private`, the app gets an address on the [private network](../guides/private-network.md). Only its own stack reaches it, apart from its `services` and `ports`. The checks and services of a container then use its own ports.',
    default: '`private` in a `stack`, otherwise `host`',
  },
  domains: {
    text: 'The URLs that the [ingress](../guides/https.md) serves over HTTPS, each as `NAME`, `NAME/PATH` or a section. A URL belongs to one app of a group.',
    keys: DOMAIN,
  },
  ingress: {
    text: "Makes this app, whose `source` is Caddy, its group's [ingress](../guides/https.md#your-own-ingress). `deploy` supplies the command, the ports and a check.",
    keys: INGRESS,
  },
  secrets:
    'The names of the secrets that the program gets as environment variables. Store each with `fleetctl secret set NAME`. A name cannot be in `env` too.',
  unredacted:
    "Secrets of the app's stack that are mere settings, such as `production`. Logs show them, unless another app on the host uses them as secrets.",
  services: {
    text: `Up to ${LIMITS.services} services that are announced as \`NAME.service.GROUP.fleet\` while the app is healthy. A name has at most 63 lower-case letters, digits and dashes.`,
    keys: {
      ...SERVICE,
      port: { text: `${SERVICE_PORT} With \`\${FLEET_PORT}\`, callers find it in SRV records.`, isInterpolated: true },
    },
  },
}

const TASK: Notes = {
  command:
    "A command line or a list, like `run.command`. It has the program's user, environment, secrets, data and limits.",
  timeout: 'After this long the command gets SIGTERM, and SIGKILL after `run.stopTimeout` more.',
}

const JOB: Notes = {
  ...TASK,
  schedule:
    'Five cron fields in quotes, or `@hourly`, `@daily`, `@weekly`, `@monthly` or `@yearly`. With seven fields, the first is the second and the last the year. A time is skipped if the last run is still going, or if no host can start it within 5 minutes.',
  timezone: 'The IANA time zone of the schedule, such as `Europe/Berlin`.',
}

const PLACEMENT: Notes = {
  replicas: {
    text: 'How many hosts run the app, spread over zones. A host runs at most one replica. Without `exclusive`, `1` is not a lock: two copies can run during a move or a partition.',
    default: 'every host that matches',
  },
  tags: { text: `RE2 patterns for up to ${LIMITS.tagPatterns} tags that a host must have.`, default: 'any host' },
  hosts: { text: 'The names of the hosts that may run the app.', default: 'any host' },
  failover: {
    text: 'With `replicas`: how long a host is down, or a replica without data keeps failing, before the replica starts on another host. One replica with `data` starts from its newest snapshot, and any other starts empty.',
    default:
      '`never` if the app has volumes or `data`, its settings mention `FLEET_DATA` or a host has data of it, otherwise `1m`',
  },
  exclusive: {
    text: "Whether the app's one replica runs only under a lease from the voters, so that two hosts never run it. It then stops if its host cannot reach a majority of them.",
    default: '`true` if it fails over to a snapshot, otherwise `false`',
  },
}

const FILE: Notes = {
  name: `The name of the app and of its image: up to ${LIMITS.name} letters, digits, dots, dashes and underscores. \`acme/shop\` is stored as \`acme_shop\`.`,
  layer: { text: "The app's name on the hosts, if it differs from the image's.", default: 'the value of `name`' },
  group: {
    text: 'The group of hosts to deploy to. `--group` overrides it.',
    default: "the fleet's only group, or the only one that runs the app",
  },
  source:
    'What to deploy, unless there is a `build`. For a program: a directory, a tar or zip archive, a jar or one executable, relative to the deploy file. For a container: `docker://REGISTRY/NAME:TAG`, `NAME:TAG` in the local podman or Docker, `oci-archive:FILE` or `docker-archive:FILE`; add `?platform=linux/amd64` to keep only that platform. `fleet://NAME:TAG` is an image that the fleet has already.',
  build: {
    text: 'Builds a container image with the local podman or Docker at every deploy. It cannot be used with `source`, `exclude` or `include`.',
    keys: BUILD,
  },
  exclude:
    "Patterns, as in `.gitignore`, for files of the source to leave out. `.gitignore` itself is not read. `.git`, `.env` files, the deploy file, its schema and a fleet's private keys are left out anyway.",
  include:
    "Patterns for files to deploy although they would be left out. A `.env` file must be named itself, as in `api/.env`. A fleet's private key is never deployed.",
  interpolate: {
    text: 'With `true`, `${NAME}`, `$NAME` and `${NAME:-default}` refer to `run.env`, and `$$` is a dollar sign. This works in `env`, a command that is a list, `http` and `tcp` checks, `ports`, `volumes` and the `port` of a service. In `env` they may also name a secret, or an inherited variable such as `PATH`. `${secret:NAME}` [inserts a secret](../guides/secrets.md#a-secret-inside-a-setting). With `false`, only `${FLEET_…}` is replaced.',
    default: '`false`, with a warning for other references',
  },
  groupSecrets: {
    text: 'With a `stack`: the only secrets that the app may take from the group if its [stack](../guides/secrets.md#secrets-of-a-stack) has none of that name.',
    default: 'any',
  },
  preDeploy: {
    text: 'A command, such as a migration, that runs once in the new release before any host takes it. If it fails, no host changes. Rollbacks, restarts and scaling do not run it.',
    keys: TASK,
  },
  jobs: {
    text: `Up to ${LIMITS.jobs} scheduled commands. Each run starts on one of the app's hosts, and is not repeated if it fails. A name has at most 48 letters, digits, dashes and underscores.`,
    keys: JOB,
  },
  data: {
    text: "Snapshots of the app's data, which need restic on its hosts. They are part of the release.",
    default: 'no snapshots',
    keys: DATA,
  },
  run: {
    text: `How the app is run and checked. These settings are part of the release, so a rollback restores them. They may take up to ${LIMITS.manifest / 1024} KiB.`,
    keys: RUN,
  },
  placement: {
    text: 'Which hosts run the app. Every deploy applies it, also after `fleetctl scale`.',
    default: 'every host of the group',
    keys: PLACEMENT,
  },
  stack:
    'Apps of one stack reach each other on any port, by their `name`. The app and its image are called `STACK-NAME`.',
  rollout: { text: 'How fast the hosts take a new release, and when it is rolled back.', keys: ROLLOUT },
}

/**
 * The description of the `environments` key. This key is described separately because it is not in the schema:
 * environments are merged before the file is validated.
 */
export const ENVIRONMENTS: string = `Up to ${MAX_ENVIRONMENTS} named sections, of which \`fleetctl deploy --env NAME\` merges one over the rest of the file. A section takes every key except \`environments\`. Maps are merged key by key, a list or any other value replaces the file's, and \`null\` removes a key. Every deploy checks all sections.`

/** Describes every key of deploy.yaml except `environments`. */
export function deployKeys(): Key[] {
  const { environments: _, ...schemas } = deployFileSchema.shape
  return describeKeys(schemas, FILE).map(allowEmpty)
}

/** Marks the top-level and `run` keys that may be left empty, to match `withoutEmptyKeys` in cli/apps/file/file.ts. */
function allowEmpty(key: Key): Key {
  const { name, shape, isRequired } = key
  return {
    ...key,
    mayBeEmpty: !NEVER_DROPPED.includes(name) && !isRequired,
    shape: name === 'run' && shape.kind === 'section' ? { ...shape, keys: shape.keys.map(allowEmpty) } : shape,
  }
}

import { readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'
import { FleetError, LIMITS } from '../../../protocol/index.ts'
import type { Context } from '../../context.ts'
import { findComposeFiles } from '../compose/index.ts'
import { DOCKERFILES } from '../deploy/build.ts'
import { warn } from '../deploy/preflight.ts'
import { DEPLOY_FILE, findDeployFile } from '../file/file.ts'
import { describeSchema, writeSchema } from '../file/schema-file.ts'
import { SCHEMA_LINE } from '../file/schema-name.ts'
import { initFromCompose } from './compose.ts'
import { contextWarning, readDockerfile } from './dockerfile.ts'
import { buildSettings, dockerfileWarnings } from './from-dockerfile.ts'

/** `deploy --init`: writes deploy files from a Compose file, a Dockerfile or a guess at how the app is run. */
export async function writeDeployFile(context: Context, place: string, group: string | undefined): Promise<number> {
  const isFile = (await stat(place).catch(() => undefined))?.isFile() === true
  if (isFile && !/dockerfile|containerfile/i.test(basename(place))) return initFromCompose(context, [place], group)
  const directory = isFile ? dirname(place) : place
  const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    throw new FleetError('bad-input', `cannot read the directory ${directory}: ${error.code}`)
  })
  const existing = await findDeployFile(directory)
  if (existing !== undefined)
    throw new FleetError('conflict', `${existing} exists already; edit it, or remove it first`)
  const composeFiles = isFile ? [] : await findComposeFiles(directory, names, context.terminal.env)
  if (composeFiles.length > 0) return initFromCompose(context, composeFiles, group)
  const dockerfile = isFile ? basename(place) : DOCKERFILES.find(name => names.includes(name))
  const isPrivate = await hasPrivateNetwork(context)
  const [settings, toCheck] =
    dockerfile === undefined
      ? [programSettings(await guessCommand(directory, names), isPrivate), 'command']
      : [await settingsFromDockerfile(context, directory, dockerfile, isPrivate), 'ports']
  const file = join(directory, DEPLOY_FILE)
  await writeFile(file, template(isPrivate ? labelOf(directory) : nameOf(directory), group, settings), { flag: 'wx' })
  const schema = await writeSchema(directory, dockerfile === undefined ? [] : [{ context: '.', dockerfile }])
  const next = `check its ${toCheck} and its health check, then run "fleetctl deploy"`
  context.show({ file, ...schema }, () => `wrote ${file}; ${next}\n${describeSchema(schema)}`)
  return 0
}

/**
 * Whether the daemon can run private apps, which takes root and the resolver. A file for `npm start`, or for a daemon that
 * does not answer, stays on the host's network, where every daemon can run it.
 */
async function hasPrivateNetwork({ client, signal }: Context): Promise<boolean> {
  const checkup = await client.call('GET /v1/checkup').catch(() => signal.throwIfAborted())
  return checkup?.user?.uid === 0 && checkup.names?.resolver === true
}

/** The name of a private app is also a DNS name. */
const labelOf = (directory: string): string =>
  nameOf(directory).toLowerCase().replaceAll(/[._]/g, '-').slice(0, 63).replace(/-+$/, '')

const nameOf = (directory: string): string =>
  basename(resolve(directory))
    .replaceAll(/[^A-Za-z0-9._-]+/g, '-')
    .slice(0, LIMITS.name)
    .replaceAll(/^[._-]+|[._-]+$/g, '') || 'app'

async function settingsFromDockerfile(
  context: Context,
  directory: string,
  dockerfile: string,
  isPrivate: boolean,
): Promise<string> {
  const facts = await readDockerfile(join(directory, dockerfile))
  for (const warning of [...dockerfileWarnings(facts), await contextWarning(directory)])
    if (warning !== undefined) warn(context, warning)
  return buildSettings(dockerfile, facts, isPrivate)
}

async function guessCommand(directory: string, names: readonly string[]): Promise<string> {
  const start = await readFile(join(directory, 'package.json'), 'utf8')
    .then(text => JSON.parse(text)?.scripts?.start as unknown)
    .catch(() => undefined)
  if (typeof start === 'string') return start.startsWith('node ') ? start : 'npm start'
  const script = ['server.js', 'index.js', 'app.js', 'app.py', 'main.py', 'server.py'].find(each =>
    names.includes(each),
  )
  if (script === undefined) return './server'
  const venv = ['.venv', 'venv'].find(each => names.includes(each))
  return `${script.endsWith('.js') ? 'node' : venv === undefined ? 'python3' : `${venv}/bin/python`} ${script}`
}

const programSettings = (
  command: string,
  isPrivate: boolean,
): string => `# A directory, a tar or zip archive, one executable, or a container image:
# NAME:TAG in the local podman or Docker, docker://REGISTRY/NAME:TAG, oci-archive:FILE or fleet://NAME:TAG
source: .
# exclude: ["*.map", test]   # as in .gitignore; .git and .env files are left out unless "include" names them

run:
  # Runs in a read-only copy of the source, and must stay in the foreground. Keep data in $FLEET_DATA.
  command: ${JSON.stringify(command)}
  env:
    PORT: 8080
  # secrets: [DATABASE_URL]   # set with "fleetctl secret set DATABASE_URL"
  user: auto                  # under a root daemon, a user that no other app has
  ${isPrivate ? 'network: private  ' : '# network: private'}          # listen on $FLEET_PRIVATE_ADDRESS to be reachable only there
  # writable: [tmp]           # scratch space, emptied by each release
  checks:
    - http: http://127.0.0.1:8080/
`

const template = (name: string, group: string | undefined, settings: string): string => `${SCHEMA_LINE}
# Read by "fleetctl deploy".
name: ${JSON.stringify(name)}
${group === undefined ? '# group: web' : `group: ${JSON.stringify(group)}`}

${settings}  # services:                 # announced over DNS and the API
  #   web: { port: 8080 }

# preDeploy: ./migrate  # runs once, before any host takes a new release

# placement:            # the default is every host of the group
#   replicas: 2
#   tags: { disk: ssd }

# rollout:
#   maxUnavailable: 1   # hosts that may be down at once, or a share such as 25%
#   minHealthy: 10s     # how long a host must stay healthy before the next one goes
#   deadline: 2m        # how long it may take to get there before the release is rolled back
#   coordination: local # for devices that are often offline: each updates by itself
`

// The deploy file that `deploy --init` writes for a Dockerfile.
import { posix } from 'node:path'
import { settings } from '../../../protocol/index.ts'
import { softwareOf } from '../compose/software.ts'
import type { ImageFacts } from './dockerfile.ts'

const quoted = (items: readonly string[]): string => `[${items.map(item => JSON.stringify(item)).join(', ')}]`

/** Converts an exposed port to a port mapping: `80/tcp` becomes `80:80`. */
const published = (port: string): string => `${port.split('/')[0]}:${port.toLowerCase().replace(/\/tcp$/, '')}`
const isPort = (port: string): boolean => !port.includes('$') && settings.portProblem(published(port)) === undefined

const named = (path: string): string =>
  `${posix
    .join(path, '.')
    .match(/[A-Za-z0-9]+/g)
    ?.join('-')}:${path}`
const isVolume = (path: string): boolean => !path.includes('$') && settings.volumeProblem(named(path)) === undefined

/** Returns warnings about EXPOSE and VOLUME instructions that cannot be converted, and about a missing EXPOSE. */
export function dockerfileWarnings({ ports, volumes }: ImageFacts): string[] {
  return [
    ...(ports.length === 0 ? ['the Dockerfile has no EXPOSE; if the app listens on a port, add run.ports'] : []),
    ...ports
      .filter(port => !isPort(port))
      .map(port => `cannot determine the port of EXPOSE ${port}; add it to run.ports`),
    ...volumes
      .filter(path => !isVolume(path))
      .map(path => `cannot determine the path of VOLUME ${path}; add it to run.volumes`),
  ]
}

function checkLines({ ports, base, hasHealthcheck }: ImageFacts): string {
  const numbers = ports.filter(port => /^\d+(\/tcp)?$/i.test(port)).map(port => Number.parseInt(port, 10))
  const port = numbers.find(each => [80, 3000, 5000, 8000, 8080].includes(each)) ?? numbers[0]
  if (port === undefined) return '  # checks:\n  #   - http: http://127.0.0.1:8080/'
  // Use only a TCP check if the image has a HEALTHCHECK, which is more reliable than a guessed HTTP path.
  const isHttp = !hasHealthcheck && port !== 443 && (port === 80 || softwareOf(base)?.port !== port)
  return `  checks:\n    - ${isHttp ? `http: http://127.0.0.1:${port}/` : `tcp: 127.0.0.1:${port}`}`
}

export function buildSettings(dockerfile: string, facts: ImageFacts, isPrivate: boolean): string {
  const ports = [...new Set(facts.ports.filter(isPort).map(published))]
  const volumes = facts.volumes.filter(isVolume).map(named)
  return `# "fleetctl deploy" builds the image with this machine's podman or Docker.
build:
  context: .
  dockerfile: ${JSON.stringify(dockerfile)}
  # args: { VERSION: "1.2" }
  # target: production
  # platform: linux/amd64   # if the hosts use a different CPU architecture

run:
  ${ports.length > 0 ? `ports: ${quoted(ports)}` : '# ports: ["8080:80"]'}   # HOST:CONTAINER
  ${volumes.length > 0 ? `volumes: ${quoted(volumes)}` : '# volumes: ["data:/var/lib/app"]'}   # each host has its own
  ${isPrivate ? '' : '# '}network: private   # an address of its own, and only "ports" are open; needs a root daemon
  # env: { LOG_LEVEL: info }
  # secrets: [DATABASE_URL]   # set with "fleetctl secret set DATABASE_URL"
${checkLines(facts)}
`
}

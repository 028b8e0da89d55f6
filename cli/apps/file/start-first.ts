// Checks that two instances of an app can run side by side, and that fleetd can tell them apart.
import { type RunSettings, settings, splitHostPort } from '../../../protocol/index.ts'

const { OWN_PORT, PORT_VARIABLE } = settings

type Run = Pick<RunSettings, 'services' | 'ports' | 'checks' | 'env' | 'network'> & {
  readonly secrets: readonly string[]
}

export type RunProblem = settings.RunProblem

const THIS_HOST = /^(127\.[\d.]+|localhost|\[?::1?\]?|0\.0\.0\.0|\$\{FLEET_ADDRESS\})$/i
/** The port mappings that a host can move from one container to the other. */
const FORWARDABLE = /^([^:]+:)?([^:-]+:[^:/-]+|[^:]+-[^:]+:[^:]+-[^:/]+)(\/(tcp|udp))?$/i
const BOTH = 'with "order: start-first", the old and the new instance run side by side'

const definesPortVariable = ({ env, secrets }: Pick<Run, 'env' | 'secrets'>): boolean =>
  Object.hasOwn(env, PORT_VARIABLE) || secrets.includes(PORT_VARIABLE)

/**
 * Whether the host must choose FLEET_PORT. A shell command names it without braces. A file from before fleetd had the
 * variable may define it itself.
 */
export const usesFleetPort = (run: Pick<Run, 'env' | 'secrets'>, written: unknown): boolean =>
  !definesPortVariable(run) && /\$\{?FLEET_PORT\b/.test(JSON.stringify(written))

export function portVariableProblems(run: Run): RunProblem[] {
  if (!definesPortVariable(run) || !JSON.stringify(run).includes(OWN_PORT)) return []
  const path = run.secrets.includes(PORT_VARIABLE) ? ['secrets'] : ['env', PORT_VARIABLE]
  return [{ path, message: `the host chooses ${OWN_PORT}, so it cannot be set here; remove it, or use another name` }]
}

export function startFirstProblems(run: Run): RunProblem[] {
  const services = Object.entries(run.services)
  const isPrivate = run.network === 'private'
  const problems: RunProblem[] = [
    ...services
      .filter(([, { port }]) => port !== OWN_PORT && !isPrivate)
      .map(([name]) => ({
        path: ['services', name, 'port'],
        message: `${BOTH}, so each needs a port of its own; write ${OWN_PORT} here and listen on that port, or add "network: private"`,
      })),
    ...run.ports.flatMap((mapping, at) => {
      if (!isFixed(mapping) || (isPrivate && FORWARDABLE.test(mapping))) return []
      const remedy = isPrivate
        ? 'publish it over TCP or UDP on an IPv4 address'
        : `publish ${OWN_PORT} instead, or add "network: private"`
      return { path: ['ports', at], message: `${BOTH}, so only one could publish this port; ${remedy}` }
    }),
    // The checks of a private container go to its own address.
    ...(isPrivate ? [] : sharedCheckProblems(run)),
  ]
  if (services.length > 0 && checksOf(run).length === 0)
    problems.push({
      path: ['services'],
      message: `with "order: start-first", a check must tell when the new instance can take the traffic; add one to run.checks`,
    })
  return problems
}

/** Finds a check of the host's address, unless another check tells the instances apart. */
export function sharedCheckProblems(run: Run): RunProblem[] {
  const checks = checksOf(run)
  const fixed = checks.find(isOnThisHost)
  if (
    fixed === undefined ||
    checks.some(({ http, tcp, exec }) => /FLEET_(PORT|PRIVATE_ADDRESS)/.test(`${http ?? tcp ?? exec}`))
  )
    return []
  const own = run.network === 'private' ? '${FLEET_PRIVATE_ADDRESS}' : OWN_PORT
  return [
    { path: fixed.path, message: `${BOTH}, so the old one would answer this check; listen on ${own}, and check that` },
  ]
}

const checksOf = ({ checks, services }: Run): (RunSettings['checks'][number] & Pick<RunProblem, 'path'>)[] => [
  ...checks.map((check, at) => ({ ...check, path: ['checks', at] })),
  ...Object.entries(services).flatMap(([name, { checks }]) =>
    checks.map((check, at) => ({ ...check, path: ['services', name, 'checks', at] })),
  ),
]

/** Whether a port mapping names the host's port. */
const isFixed = (mapping: string): boolean =>
  /[^:]:[\d-]+(\/\w+)?$/.test(mapping) && !settings.publishesOwnPort(mapping)

function isOnThisHost({ http, tcp }: RunSettings['checks'][number]): boolean {
  const host = tcp === undefined ? /^\w+:\/\/(?:[^/@]*@)?(\[.*?\]|[^:/?#]*)/.exec(http ?? '')?.[1] : hostOf(tcp)
  return THIS_HOST.test(host ?? '')
}

const hostOf = (address: string): string => splitHostPort(address)?.host ?? address.replace(/:[^:]*$/, '')

// Explains to the user why each unconverted Compose key was dropped.
import type { Field } from './field.ts'

const NO_NETWORKS = 'a stack has one network, on which each service has one name and reaches all others'

/**
 * The reasons why keys are not converted, matched by key path. For a service's keys, the path omits the
 * `services.NAME.` prefix.
 */
const REASONS: readonly (readonly [path: RegExp, reason: string])[] = [
  [/^include$/, 'included projects are not converted; run "fleetctl deploy --init FILE" for each'],
  [/^network_mode$/, "a container is always on its stack's network; publish its ports in run.ports"],
  [/^(networks|external_links)\b/, NO_NETWORKS],
  [/^(extra_hosts|dns|dns_search|dns_opt)$/, "containers always use the DNS settings of their host's container engine"],
  [/^volumes\.[^.]+$/, 'no service uses this volume'],
  [/^volumes\.\d+\./, 'fleetd does not support this mount option'],
  [/^volumes\./, "volume options are not supported; a volume is a directory in its app's FLEET_DATA"],
  [/^platform$/, 'the platform of a local image is fixed when it is built, so this setting has no effect'],
  [/^pull_policy$/, '"fleetctl deploy" builds this image every time, and never pulls it'],
  [/^volumes_from$/, 'apps cannot share volumes'],
  [/^configs$/, 'fleetd does not support Compose configs; COPY the files into the image'],
  [/^secrets\./, 'fleetd passes secrets as environment variables; set them with "fleetctl secret set"'],
  [
    /^working_dir$/,
    'fleetd has no working directory setting; set WORKDIR in the image, or start run.command with "cd"',
  ],
  [/^logging$/, `fleetd collects the container's output; read it with "fleetctl logs"`],
  [
    /^(labels|annotations|deploy\.labels)$/,
    'fleetd does not apply these labels, so a proxy that relies on them will not find the container',
  ],
  [/^(tty|stdin_open)$/, 'fleetd runs apps without a terminal or standard input'],
  [/^init$/, 'the command runs as PID 1 and must handle its stop signal; if it does not, add tini to the image'],
  [/^develop$/, 'this section is for development only'],
  [/^(post_start|pre_stop)$/, 'see run.hooks'],
  [/^healthcheck\.start_interval$/, 'fleetd has no separate check interval during startup'],
  [/^healthcheck\./, 'this setting has no effect without healthcheck.test'],
  [
    /^(mem_reservation|deploy\.resources\.reservations)$/,
    'fleetd does not reserve resources; it places replicas by their memory limit, run.resources.memory',
  ],
  [/^deploy\.placement$/, 'see placement.hosts and placement.tags'],
  [
    /^deploy\.(update|rollback)_config$/,
    'use the "rollout" section instead; a release that fails is always rolled back',
  ],
  [/^deploy\.restart_policy$/, 'fleetd restarts a container whenever it exits'],
  [/^build\.dockerfile_inline$/, 'save the inline Dockerfile to a file, and set build.dockerfile to its path'],
  [
    /^build\./,
    'this build setting is not supported; if you need it, build the image yourself and set "source" to its name',
  ],
]

export function dropUnread(root: Field): void {
  for (const { field, path } of root.unread()) {
    const key = (path[0] === 'services' ? path.slice(2) : path).join('.')
    field.drop(REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? 'fleetd has no such setting')
  }
}

/** Reports the network and host name keys as dropped. The converter only reads them to recognize service aliases. */
export function dropNetworkKeys(service: Field): void {
  service.get('networks')?.drop(NO_NETWORKS)
  for (const key of ['container_name', 'hostname']) service.get(key)?.drop('fleetd names the container itself')
}

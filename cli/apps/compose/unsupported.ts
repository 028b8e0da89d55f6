// What to say about the keys that nothing has read.
import type { Field } from './field.ts'

const NO_NETWORKS = 'fleetd has no private networks; every service can reach each published port'

/** By the key's path, without `services.NAME.` for that of a service. */
const REASONS: readonly (readonly [path: RegExp, reason: string])[] = [
  [/^include$/, 'other projects are not read; run "fleetctl deploy --init FILE" for each'],
  [/^name$/, 'apps are named after their services, without the name of the project'],
  [/^network_mode$/, 'a container always has a network of its own; publish its ports in run.ports'],
  [/^(networks|external_links)\b/, NO_NETWORKS],
  [/^(extra_hosts|dns|dns_search|dns_opt)$/, "a container resolves names as its host's engine does"],
  [/^volumes\.[^.]+$/, 'no service uses it'],
  [/^volumes\.\d+\./, 'a mount has no such option'],
  [/^volumes\./, "a volume is a directory in its app's FLEET_DATA"],
  [/^platform$/, 'a local image has only the platform that it was built for'],
  [/^pull_policy$/, 'deploy builds the image every time'],
  [/^volumes_from$/, 'apps cannot share volumes'],
  [/^configs$/, 'COPY the files into the image'],
  [/^secrets\./, 'a secret is a variable, and is set with "fleetctl secret set"'],
  [/^working_dir$/, 'set WORKDIR in the image, or start run.command with "cd"'],
  [/^logging$/, 'the output is in "fleetctl logs"'],
  [/^(labels|annotations|deploy\.labels)$/, 'containers get no labels, so a proxy that reads them will not find it'],
  [/^(tty|stdin_open)$/, 'an app has no terminal and no input'],
  [/^init$/, 'the command is process 1, and has to handle its stop signal; put tini into the image if it does not'],
  [/^develop$/, 'it is for development only'],
  [/^(post_start|pre_stop)$/, 'see run.hooks'],
  [/^healthcheck\.start_interval$/, 'a check has one interval'],
  [/^healthcheck\./, 'it has no effect without a test'],
  [/^(mem_reservation|deploy\.resources\.reservations)$/, 'placement counts the limit, run.resources.memory'],
  [/^deploy\.placement$/, 'see placement.hosts and placement.tags'],
  [/^deploy\.(update|rollback)_config$/, 'see rollout; a release that fails is always rolled back'],
  [/^deploy\.restart_policy$/, 'fleetd restarts a container whenever it exits'],
  [/^build\.dockerfile_inline$/, 'save it as a file, and name that in build.dockerfile'],
  [/^build\./, 'build has no such setting; if it matters, build the image yourself and name it in source'],
]

export function dropUnread(root: Field): void {
  for (const { field, path } of root.unread()) {
    const key = (path[0] === 'services' ? path.slice(2) : path).join('.')
    field.drop(REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? 'fleetd has no such setting')
  }
}

/** Keys that are read only for the names that they give a service. */
export function dropNetworkKeys(service: Field): void {
  service.get('networks')?.drop(NO_NETWORKS)
  for (const key of ['container_name', 'hostname']) service.get(key)?.drop('fleetd names the container itself')
}

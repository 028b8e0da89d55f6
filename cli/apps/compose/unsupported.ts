// Says why a key that no reader asked for cannot be honoured.
import { nearest } from '../../../protocol/nearest.ts'
import type { Field } from './field.ts'

/** The reasons by key path. For a service's keys, the path omits `services.NAME.`. */
const REASONS: readonly (readonly [path: RegExp, reason: string])[] = [
  [
    /^external_links$/,
    'a stack reaches no other container by its name; use NAME.service.fleet for a service of the group',
  ],
  [/^pre_start$/, 'make it a service that this one depends on with service_completed_successfully'],
  [/^(post_start|pre_stop)$/, 'fleetd runs no command in a container as it starts or stops; move it to the entrypoint'],
  [/(^|\.)(mac_address|link_local_ips|interface_name)$/, "fleetd sets up a container's interface itself; remove this"],
  [/^use_api_socket$/, "mount the engine's socket by its absolute path instead"],
  [/^(models|provider)$/, 'this works only under Compose; run it as a service with an image'],
  [/^device_cgroup_rules$/, 'list the devices under "devices" instead'],
  [/^(blkio_config|storage_opt|cgroup_parent|cpu_rt_\w+)$/, 'fleetd cannot apply this limit; remove it'],
  [/^build\./, 'this build setting is not supported; build the image yourself, and name it under "image"'],
]

/** The keys that are most often misspelt. */
const COMMON = (
  'services volumes networks secrets configs include image build command entrypoint environment env_file ports expose ' +
  'depends_on healthcheck restart labels user working_dir container_name hostname deploy profiles x-fleet test ' +
  'interval timeout retries start_period condition source target context dockerfile args'
).split(' ')

/** Refuses the unread keys below `field`. Definitions that no service uses are not needed. */
export function refuseUnread(root: Field, isRead: (service: string) => boolean): void {
  for (const field of root.unread()) {
    const { path } = field
    const isOfService = path[0] === 'services'
    if (isOfService ? !isRead(path[1]!) : path.length === 2) continue
    const key = (isOfService ? path.slice(2) : path).join('.')
    const meant = nearest(path.at(-1)!, COMMON)
    const unknown = `fleetd does not support this key; ${meant === undefined || meant === path.at(-1) ? 'remove it' : `did you mean ${meant}?`}`
    field.refuse(REASONS.find(([pattern]) => pattern.test(key))?.[1] ?? unknown)
  }
}

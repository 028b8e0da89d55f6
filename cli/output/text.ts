export { span } from '../../protocol/input/duration.ts'
export { size } from '../../protocol/input/size.ts'

/**
 * Makes untrusted text safe to print. Text from another node, such as a failure reason, could contain escape sequences
 * or bidirectional overrides that the terminal would act on.
 */
export const plain = (text: string): string => text.replaceAll(/[\p{Cc}\u202a-\u202e\u2066-\u2069]/gu, ' ')

export const short = (digest: string): string => digest.slice(0, 12)

/** Strips the app's name from an image label: `shop:v2` becomes `v2` for app `shop`. Other labels are unchanged. */
export const releaseName = (app: string, image: string): string =>
  image.startsWith(`${app}:`) ? image.slice(app.length + 1) : image

/** Formats a time in UTC, to the second. JSON output keeps the milliseconds. */
export const stamp = (at: number): string => `${new Date(at).toISOString().slice(0, 19)}Z`

export const plural = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`

/** Formats `/ip4/192.0.2.1/tcp/7946` as `192.0.2.1:7946`. */
export function hostPort(address: string): string {
  const [, protocol, host, transport, port] = address.split('/')
  if (transport !== 'tcp' || host === undefined || port === undefined) return address
  return protocol === 'ip6' ? `[${host}]:${port}` : `${host}:${port}`
}

/** Formats a layer's status, such as `app=v2 running` for layer `app` with image `shop:v2`. */
export function layer(status: {
  layer: string
  version: string | null
  state: string
  progress: number
  wholeHost?: true | undefined
}): string {
  const isInstalled = status.wholeHost === true && status.version === null
  if (isInstalled && status.state === 'empty') return `${status.layer}=installed running`
  const version =
    status.version === null ? (isInstalled ? 'installed' : '-') : status.version.slice(status.version.indexOf(':') + 1)
  const progress = status.state === 'fetching' ? ` ${Math.round(status.progress * 100)}%` : ''
  return `${status.layer}=${version} ${status.state}${progress}`
}

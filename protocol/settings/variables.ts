/** Matches a `${FLEET_…}` reference in a setting. Any other `${…}` is left for the program or its shell to expand. */
const REFERENCE = /\$\{(FLEET_[A-Z0-9_]+)\}/g

const TAG_PREFIX = 'FLEET_TAG_'

/** The variables that hosts define for their programs. Each host also defines one variable per tag. */
export const HOST_VARIABLES = [
  'FLEET_NODE',
  'FLEET_NODE_NAME',
  'FLEET_ADDRESS',
  'FLEET_ZONE',
  'FLEET_GROUP',
  'FLEET_DATA',
  'FLEET_LAYER',
  'FLEET_IMAGE',
  'FLEET_IMAGE_CURRENT',
  'FLEET_SLOT',
  'FLEET_PORT',
  'FLEET_PRIVATE_ADDRESS',
  'FLEET_INGRESS',
] as const

/** The variable that holds a tag: `http-port` becomes `FLEET_TAG_HTTP_PORT`. */
export const tagVariable = (tag: string): string => TAG_PREFIX + tag.toUpperCase().replaceAll(/[^A-Z0-9]/g, '_')

export const isTagVariable = (name: string): boolean => name.startsWith(TAG_PREFIX)

export const variablesIn = (text: string): string[] => [...text.matchAll(REFERENCE)].map(([, name]) => name!)

/** Replaces each variable reference with its value. References to unset variables are left unchanged. */
export const expand = (text: string, value: (name: string) => string | undefined): string =>
  text.replaceAll(REFERENCE, (reference, name: string) => value(name) ?? reference)

/**
 * Tells apart the two instances that an app has while it starts first. Each colour has its own record, output pipe,
 * cgroup and container. An app that stops first is always blue.
 */
export type Colour = 'blue' | 'green'

export const COLOURS = ['blue', 'green'] as const

export const otherColour = (colour: Colour): Colour => (colour === 'blue' ? 'green' : 'blue')

/** Returns the name of an instance's file or cgroup. Blue names have no prefix, as in every release of fleetd. */
export const colouredName = (colour: Colour, name: string): string => (colour === 'blue' ? name : `green-${name}`)

/** Reads the colour from the name of a run (see `newRunName`). */
export const colourOfRun = (name: string): Colour => (name.includes('-green-') ? 'green' : 'blue')

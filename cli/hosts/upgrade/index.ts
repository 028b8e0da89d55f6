// `fleetctl upgrade`: turns a package of fleetd into an image, and rolls it out to the agent layer of every group.
export { upgrade } from './upgrade.ts'

/** The JSON Schema that is written beside a deploy file. The name is distinctive, since releases leave it out. */
export const DEPLOY_SCHEMA = 'fleetd-deploy.schema.json'

/** Editors resolve the path from the deploy file, so it works in every checkout. */
export const SCHEMA_LINE: string = `# yaml-language-server: $schema=./${DEPLOY_SCHEMA}`

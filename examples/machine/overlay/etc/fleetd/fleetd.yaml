# What all machines share. The name and the invite of each are in /var/lib/machine/fleetd.env.
group: machines
logFormat: pretty

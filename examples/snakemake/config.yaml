# A Snakemake profile that runs each job as a gdask batch: snakemake --profile THIS_DIRECTORY
# For Slurm, add --cluster slurm to the submit command.
executor: cluster-generic
jobs: 100
cluster-generic-submit-cmd: gdask submit --threads {threads} --
cluster-generic-status-cmd: gdask-status.sh
cluster-generic-cancel-cmd: gdask-cancel.sh

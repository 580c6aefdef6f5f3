package command

import (
	"maps"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/helper/processlimits"
)

func TestOrigin_Variables(t *testing.T) {
	const (
		starter = "KEY=a X=a TMPDIR=/a DISPLAY=:a CUDA_VISIBLE_DEVICES=0"
		session = "X=b DISPLAY=:b BASH_FUNC_f%%=b PLUGIN_DIR=b"
	)

	for name, c := range map[string]struct {
		kind                               OriginKind
		inherited, worker, submitter, want string
	}{
		"local":        {FromCluster, starter, starter, session, session},
		"by hand":      {FromOperator, starter, starter, "X=b TMPDIR=/b", starter + " X=b"},
		"later job":    {FromCluster, "SLURM_JOB_ID=2", "SLURM_JOB_ID=2", "SLURM_JOB_ID=1 TMPDIR=/1", "SLURM_JOB_ID=2"},
		"job":          {FromJob, starter, starter + " TMPDIR=/j SLURM_ARRAY_TASK_ID=1", "X=b DISPLAY=:b", "X=b TMPDIR=/j"},
		"image":        {FromImage, "", "PATH=/image", "PATH=/b X=b", "PATH=/image X=b"},
		"configured":   {FromCluster, "FORCED=a", "FORCED=a DEFAULT=1", "FORCED=b DEFAULT=b", "FORCED=a DEFAULT=b"},
		"set, unset":   {FromJob, "X=a Y=a", "X=j MODEL_PATH=/j", "X=b Y=b MODEL_PATH=/b", "X=j MODEL_PATH=/j"},
		"edited path":  {FromJob, "PATH=/a:/old:/bin", "PATH=/p:/a:/bin:/s", "PATH=/b:/old:/bin", "PATH=/p:/b:/bin:/s"},
		"moved to top": {FromJob, "PATH=/a:/p:/bin", "PATH=/p:/a:/p:/bin", "PATH=/b:/bin", "PATH=/p:/b:/bin"},
		"replaced":     {FromJob, "PATH=/a", "PATH=/p", "PATH=/b", "PATH=/p"},
		"new path":     {FromJob, "", "LD_LIBRARY_PATH=/p:", "LD_LIBRARY_PATH=/b", "LD_LIBRARY_PATH=/p:/b"},
		"absent path":  {FromJob, "PYTHONPATH=/a", "PYTHONPATH=/p:/a", "", "PYTHONPATH=/p"},
	} {
		origin := Origin{
			Kind:       c.kind,
			Inherited:  NewFingerprint(strings.Fields(c.inherited)),
			Configured: []string{"FORCED"},
			Defaults:   map[string]string{"DEFAULT": "1"},
		}
		submitter := ParseSubmitter(EncodeSubmitter(strings.Fields(c.submitter)))

		got := ParseOrigin(origin.Encode()).variables(submitter, toMap(strings.Fields(c.worker)))
		if !maps.Equal(got, toMap(strings.Fields(c.want))) {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}

func TestOrigin_JobOverridesLimits(t *testing.T) {
	own := processlimits.Current()
	origin := Origin{Kind: FromJob, Limits: processlimits.Limits{"stack": own["stack"] - 1, "core": own["core"]}}

	got := origin.limits(Submitter{Limits: processlimits.Limits{"stack": 1, "core": 2, "hard core": 3}})
	if !maps.Equal(got, processlimits.Limits{"core": 2}) {
		t.Errorf("got %v", got)
	}
}

//go:build unix

package gdask_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/gdask/gdask/sdk/gdask"
)

// Each benchmark in this file compares a job with what a Go programmer would write for two goroutines and maps.

const tableParts = 8

func gatherRows[T any](b *testing.B, ctx context.Context, parts []*gdask.Future[[]T]) []T {
	b.Helper()
	defer gdask.Release(parts...)

	all, err := gdask.Gather(ctx, parts)
	if err != nil {
		b.Fatal(err)
	}
	return slices.Concat(all...)
}

// sumByKey adds up the maps that two goroutines fill from alternate parts.
func sumByKey[K comparable](fill func(part int, sums map[K]int64)) map[K]int64 {
	halves := onTwoGoroutines(2, func(first int) map[K]int64 {
		sums := map[K]int64{}
		for part := first; part < tableParts; part += 2 {
			fill(part, sums)
		}
		return sums
	})
	for k, x := range halves[1] {
		halves[0][k] += x
	}
	return halves[0]
}

const (
	pages        = 100_000
	linksPerPage = 8
)

type (
	link     struct{ From, To int }
	pageRank struct {
		Page int
		Rank int64 // in fixed point, so that the order of additions does not matter
	}
)

func makeLinks(_ context.Context, part int) (links []link, _ error) {
	random := rand.New(rand.NewPCG(4, uint64(part)))
	for from := part; from < pages; from += tableParts {
		for range linksPerPage {
			links = append(links, link{from, random.IntN(1 + random.IntN(pages))})
		}
	}
	return links, nil
}

func firstRanks(_ context.Context, part int) (ranks []pageRank, _ error) {
	for page := part; page < pages; page += tableParts {
		ranks = append(ranks, pageRank{page, 1e9})
	}
	return ranks, nil
}

func rankShare(rank int64) int64 { return (15e7 + rank*85/100) / linksPerPage }

var (
	makeLinksTask  = gdask.Define("make-links", makeLinks)
	firstRanksTask = gdask.Define("first-ranks", firstRanks)
	bySource       = gdask.DefineKey("by-source", func(l link) int { return l.From })
	byRankedPage   = gdask.DefineKey("by-ranked-page", func(r pageRank) int { return r.Page })

	passRank = gdask.Define("pass-rank", func(_ context.Context, p gdask.Pair[link, pageRank]) (pageRank, error) {
		return pageRank{p.First.To, rankShare(p.Second.Rank)}, nil
	})
	addRanks = gdask.Define("add-ranks", func(_ context.Context, shares []pageRank) (pageRank, error) {
		sum := pageRank{Page: shares[0].Page}
		for _, share := range shares {
			sum.Rank += share.Rank
		}
		return sum, nil
	})
)

func BenchmarkPageRank(b *testing.B) {
	const rounds = 20

	compareCPU(b, func() (sum int64) {
		links := onTwoGoroutines(tableParts, func(part int) []link {
			own, _ := makeLinks(b.Context(), part)
			return own
		})
		ranks := map[int]int64{}
		for page := range pages {
			ranks[page] = 1e9
		}

		for range rounds {
			ranks = sumByKey(func(part int, next map[int]int64) {
				for _, l := range links[part] {
					if rank, ok := ranks[l.From]; ok {
						next[l.To] += rankShare(rank)
					}
				}
			})
		}

		for page, rank := range ranks {
			sum += int64(page%7) * rank
		}
		return sum
	}, func(ctx context.Context, c *gdask.Client) (sum int64) {
		links := makeLinksTask.Map(ctx, c, sequence(tableParts))
		defer gdask.Release(links...)

		ranks := firstRanksTask.Map(ctx, c, sequence(tableParts))
		for range rounds {
			shares := gdask.Join(ctx, c, passRank, bySource, links, byRankedPage, ranks)
			gdask.Release(ranks...)
			ranks = gdask.ReduceByKey(ctx, c, byRankedPage, addRanks, shares, tableParts)
			gdask.Release(shares...)
		}

		for _, r := range gatherRows(b, ctx, ranks) {
			sum += int64(r.Page%7) * r.Rank
		}
		return sum
	})
}

type (
	purchaseRow struct {
		ID, Buyer, Article int
		Quantity           int64
		Note               string
	}
	buyer struct {
		ID            int
		Name, Country string
	}
	article struct {
		ID       int
		Category string
		Cents    int64
	}
	locatedPurchase struct {
		Article  int
		Quantity int64
		Country  string
	}
	market  struct{ Country, Category string }
	revenue struct {
		Market market
		Cents  int64
	}
)

func makePurchases(_ context.Context, part int) ([]purchaseRow, error) {
	random := rand.New(rand.NewPCG(5, uint64(part)))
	rows := make([]purchaseRow, 250_000)
	for i := range rows {
		rows[i] = purchaseRow{part*len(rows) + i, random.IntN(110_000), random.IntN(5_000), 1 + random.Int64N(9), "note " + strconv.Itoa(i)}
	}
	return rows, nil
}

func makeBuyers(_ context.Context, n int) (rows []buyer, _ error) {
	for id := range n {
		rows = append(rows, buyer{id, fmt.Sprint("buyer ", id), fmt.Sprint("country ", id%40)})
	}
	return rows, nil
}

func makeArticles(_ context.Context, n int) (rows []article, _ error) {
	for id := range n {
		rows = append(rows, article{id, fmt.Sprint("category ", id%25), int64(id)})
	}
	return rows, nil
}

var (
	makePurchasesTask = gdask.Define("make-purchases", makePurchases)
	makeBuyersTask    = gdask.Define("make-buyers", makeBuyers)
	makeArticlesTask  = gdask.Define("make-articles", makeArticles)

	purchaseBuyer   = gdask.DefineKey("purchase-buyer", func(p purchaseRow) int { return p.Buyer })
	buyerID         = gdask.DefineKey("buyer-id", func(b buyer) int { return b.ID })
	purchaseArticle = gdask.DefineKey("purchase-article", func(p locatedPurchase) int { return p.Article })
	articleID       = gdask.DefineKey("article-id", func(a article) int { return a.ID })
	byMarket        = gdask.DefineKey("by-market", func(r revenue) market { return r.Market })

	locatePurchase = gdask.Define("locate-purchase", func(_ context.Context, p gdask.Pair[purchaseRow, buyer]) (locatedPurchase, error) {
		return locatedPurchase{p.First.Article, p.First.Quantity, p.Second.Country}, nil
	})
	pricePurchase = gdask.Define("price-purchase", func(_ context.Context, p gdask.Pair[locatedPurchase, article]) (revenue, error) {
		return revenue{market{p.First.Country, p.Second.Category}, p.First.Quantity * p.Second.Cents}, nil
	})
	addRevenues = gdask.Define("add-revenues", func(_ context.Context, rows []revenue) (revenue, error) {
		sum := revenue{Market: rows[0].Market}
		for _, r := range rows {
			sum.Cents += r.Cents
		}
		return sum, nil
	})
)

func BenchmarkThreeTables(b *testing.B) {
	const buyers, articles = 100_000, 5_000
	weigh := func(m market, cents int64) int64 { return int64(len(m.Country)*len(m.Category)) * cents }

	compareCPU(b, func() (sum int64) {
		buyerRows, _ := makeBuyers(b.Context(), buyers)
		buyersByID := map[int]buyer{}
		for _, row := range buyerRows {
			buyersByID[row.ID] = row
		}
		articleRows, _ := makeArticles(b.Context(), articles)
		articlesByID := map[int]article{}
		for _, row := range articleRows {
			articlesByID[row.ID] = row
		}

		for m, cents := range sumByKey(func(part int, sums map[market]int64) {
			rows, _ := makePurchases(b.Context(), part)
			for _, p := range rows {
				if who, ok := buyersByID[p.Buyer]; ok {
					what := articlesByID[p.Article]
					sums[market{who.Country, what.Category}] += p.Quantity * what.Cents
				}
			}
		}) {
			sum += weigh(m, cents)
		}
		return sum
	}, func(ctx context.Context, c *gdask.Client) (sum int64) {
		who, what := makeBuyersTask.Map(ctx, c, []int{buyers}), makeArticlesTask.Map(ctx, c, []int{articles})
		defer gdask.Release(who...)
		defer gdask.Release(what...)

		purchases := makePurchasesTask.Map(ctx, c, sequence(tableParts))
		located := gdask.Join(ctx, c, locatePurchase, purchaseBuyer, purchases, buyerID, who)
		gdask.Release(purchases...)
		priced := gdask.Join(ctx, c, pricePurchase, purchaseArticle, located, articleID, what)
		gdask.Release(located...)
		totals := gdask.ReduceByKey(ctx, c, byMarket, addRevenues, priced, 4)
		gdask.Release(priced...)

		for _, r := range gatherRows(b, ctx, totals) {
			sum += weigh(r.Market, r.Cents)
		}
		return sum
	})
}

type posting struct {
	Word      string
	Documents []int
}

// eachWord calls visit once for each word of each document of a part.
func eachWord(part int, visit func(word string, document int)) {
	const documents = 2_500
	random := rand.New(rand.NewPCG(6, uint64(part)))
	frequencies := rand.NewZipf(random, 1.1, 10, 100_000)

	for document := part * documents; document < (part+1)*documents; document++ {
		var text []byte
		for range 100 {
			text = strconv.AppendUint(append(text, " word"...), frequencies.Uint64(), 36)
		}

		seen := map[string]bool{}
		for word := range strings.FieldsSeq(string(text)) {
			if !seen[word] {
				seen[word] = true
				visit(word, document)
			}
		}
	}
}

var (
	readPostings = gdask.Define("read-postings", func(_ context.Context, part int) (rows []posting, _ error) {
		eachWord(part, func(word string, document int) { rows = append(rows, posting{word, []int{document}}) })
		return rows, nil
	})
	byPostingWord  = gdask.DefineKey("by-posting-word", func(p posting) string { return p.Word })
	concatPostings = gdask.Define("concat-postings", func(_ context.Context, rows []posting) (posting, error) {
		merged := posting{Word: rows[0].Word}
		for _, p := range rows {
			merged.Documents = append(merged.Documents, p.Documents...)
		}
		return merged, nil
	})
)

func BenchmarkInvertedIndex(b *testing.B) {
	weigh := func(word string, documents []int) int64 { return int64(len(word) * len(documents) * documents[0]) }

	compareCPU(b, func() (sum int64) {
		index := map[string][]int{}
		for _, own := range onTwoGoroutines(tableParts, func(part int) map[string][]int {
			own := map[string][]int{}
			eachWord(part, func(word string, document int) { own[word] = append(own[word], document) })
			return own
		}) {
			for word, documents := range own {
				index[word] = append(index[word], documents...)
			}
		}

		for word, documents := range index {
			sum += weigh(word, documents)
		}
		return sum
	}, func(ctx context.Context, c *gdask.Client) (sum int64) {
		postings := readPostings.Map(ctx, c, sequence(tableParts))
		index := gdask.ReduceByKey(ctx, c, byPostingWord, concatPostings, postings, tableParts)
		gdask.Release(postings...)

		for _, p := range gatherRows(b, ctx, index) {
			sum += weigh(p.Word, p.Documents)
		}
		return sum
	})
}

type (
	request struct {
		User   int
		Path   string
		Status int
		Tags   []string
	}
	ratedRequest struct {
		User  int
		Score int64
	}
)

func parseRequest(_ context.Context, line string) (r request, err error) {
	var tags string
	_, err = fmt.Sscan(line, &r.User, &r.Path, &r.Status, &tags)
	r.Tags = strings.Split(tags, ",")
	return r, err
}

func rateRequest(_ context.Context, r request) (ratedRequest, error) {
	return ratedRequest{r.User, int64(len(r.Path)*len(r.Tags) + r.Status)}, nil
}

var (
	parseRequestTask = gdask.Define("parse-request", parseRequest)
	rateRequestTask  = gdask.Define("rate-request", rateRequest)
)

func BenchmarkChainedStreams(b *testing.B) {
	const n = 500_000
	line := func(i int) string { return fmt.Sprintf("%d /articles/%d %d new,mobile", i%1000, i, 200+i%3) }

	compareCPU(b, func() int64 {
		return sumOfParts(onTwoGoroutines(2, func(first int) (sum int64) {
			for i := first; i < n; i += 2 {
				r, _ := parseRequest(b.Context(), line(i))
				rated, _ := rateRequest(b.Context(), r)
				sum += rated.Score
			}
			return sum
		}))
	}, func(ctx context.Context, c *gdask.Client) (sum int64) {
		lines := func(yield func(string) bool) {
			for i := 0; i < n && yield(line(i)); {
				i++
			}
		}
		for rated, err := range rateRequestTask.StreamFrom(ctx, c, parseRequestTask.Stream(ctx, c, lines)) {
			if err != nil {
				b.Fatal(err)
			}
			sum += rated.Score
		}
		return sum
	})
}

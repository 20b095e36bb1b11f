package balancing

import (
	"cmp"
	"math"
	"slices"
)

// program is an integer program: choose 0 or 1 for each variable so that all sums are within their limits, at the
// lowest cost. It finds lower bounds of that cost by branch and bound, with the dual simplex method.
//
// Only [program.proven] must be right for a bound to hold. The simplex method just searches for good prices.
type program struct {
	// The cost of a choice is base, plus the costs of the variables that are 1.
	base  float64
	costs []float64
	sums  []sum
	// limits and values have the variables first, and then the sums. basic and free index them.
	limits      []interval
	values      []float64
	basic, free []int
	// tableau[i][j] is how much basic[i] grows with free[j], and slopes[j] how much the cost does.
	tableau [][]float64
	slopes  []float64
	// owned is false for the rows of the tableau that other branches share.
	owned []bool
	// bound is the highest cost that is proven to be necessary.
	bound float64
}

type sum []term

type term struct {
	variable int
	factor   float64
}

const epsilon = 1e-7

func newProgram(base float64, costs []float64) *program {
	p := &program{base: base, costs: costs}
	for j, cost := range costs {
		p.limits, p.values, p.free = append(p.limits, interval{0, 1}), append(p.values, 0), append(p.free, j)
		if cost < 0 {
			p.values[j] = 1
		}
		p.slopes = append(p.slopes, cost*(1+1e-4*math.Sin(float64(j*j)))) // equal slopes would make the method cycle
	}
	return p
}

// limit adds a sum and its limits.
func (p *program) limit(s sum, r interval) {
	factors, row, value := make([]float64, len(p.values)), make([]float64, len(p.free)), 0.0
	for _, t := range s {
		factors[t.variable], value = t.factor, value+t.factor*p.values[t.variable]
	}
	for j, v := range p.free {
		row[j] = factors[v]
	}
	for i, v := range p.basic {
		addTo(row, factors[v], p.tableau[i])
	}
	p.basic, p.tableau, p.owned = append(p.basic, len(p.values)), append(p.tableau, row), append(p.owned, true)
	p.sums, p.limits, p.values = append(p.sums, s), append(p.limits, r), append(p.values, value)
}

func addTo(row []float64, factor float64, other []float64) {
	if factor != 0 {
		for j, x := range other[:len(row)] {
			row[j] += factor * x
		}
	}
}

// proven returns a lower bound of the cost, given a price for each sum (Lagrangian relaxation).
//
// Add price × (limit − sum) to the cost, with the lower limit for a positive price and the upper one otherwise. That is
// never positive for a choice within the limits. The new cost has one factor for each variable, so no choice costs less
// than the negative factors together. This holds for any prices.
func (p *program) proven(prices []float64) float64 {
	total, factors := p.base, slices.Clone(p.costs)
	for i, price := range prices {
		r := p.limits[len(p.costs)+i]
		total += min(price*r.low, price*r.high)
		for _, t := range p.sums[i] {
			factors[t.variable] -= price * t.factor
		}
	}
	for _, factor := range factors {
		total += min(factor, 0)
	}
	return total
}

// prove raises the bound with the current prices, after a step along one row of the tableau.
func (p *program) prove(row int, step float64) {
	prices := make([]float64, len(p.values))
	prices[p.basic[row]] = step
	for j, v := range p.free {
		prices[v] = p.slopes[j] - step*p.tableau[row][j]
	}
	p.bound = max(p.bound, p.proven(prices[len(p.costs):]))
}

// relax raises the bound to the lowest cost with fractions allowed. It may stop at enough.
func (p *program) relax(enough float64) {
	for pivots := 1; pivots < 10_000 && p.bound < enough; pivots++ {
		row, excess := p.leaving()
		if row < 0 {
			break
		}
		column := p.entering(row, excess)
		if column < 0 { // nothing is within the limits, so the bound grows with the step
			p.prove(row, math.Copysign(1e6, -excess))
			break
		}
		if p.pivot(row, column, excess); pivots%16 == 0 {
			p.prove(0, 0)
		}
	}
	p.prove(0, 0)
}

// leaving returns the row that is furthest outside its limits for its length (steepest edge), or -1.
func (p *program) leaving() (row int, excess float64) {
	row, steepest := -1, 0.0
	for i, v := range p.basic {
		e := p.values[v] - min(max(p.values[v], p.limits[v].low), p.limits[v].high)
		if math.Abs(e) < epsilon || e*e <= steepest {
			continue
		}
		squares := 1.0
		for _, x := range p.tableau[i] {
			squares += x * x
		}
		if e*e/squares > steepest {
			row, excess, steepest = i, e, e*e/squares
		}
	}
	return row, excess
}

// entering returns the column that removes the excess of a row at the lowest cost, or -1.
func (p *program) entering(row int, excess float64) int {
	column, lowest := -1, math.Inf(1)
	for j, rate := range p.tableau[row] {
		if math.Abs(rate) < epsilon {
			continue
		}
		r, value := p.limits[p.free[j]], p.values[p.free[j]]
		if movable := rate*excess < 0 && value < r.high || rate*excess > 0 && value > r.low; movable {
			if cost := (math.Abs(p.slopes[j]) + 1e-12) / math.Abs(rate); cost < lowest {
				column, lowest = j, cost
			}
		}
	}
	return column
}

// pivot moves a basic variable to its limit, and exchanges it with a free one.
func (p *program) pivot(row, column int, excess float64) {
	rate, leaving, entering := p.tableau[row][column], p.basic[row], p.free[column]
	solved := make([]float64, len(p.free))
	var filled []int
	for j, x := range p.tableau[row] {
		if j == column {
			x = -1
		}
		if math.Abs(x) > 1e-12 {
			solved[j], filled = -x/rate, append(filled, j)
		}
	}
	substitute := func(line []float64) {
		factor := line[column]
		line[column] = 0
		for _, j := range filled {
			line[j] += factor * solved[j]
		}
	}
	for i, line := range p.tableau {
		if i != row && math.Abs(line[column]) > 1e-12 {
			p.values[p.basic[i]] -= line[column] * excess / rate
			if !p.owned[i] {
				p.tableau[i], p.owned[i] = slices.Clone(line), true
			}
			substitute(p.tableau[i])
		}
	}
	substitute(p.slopes)
	p.values[entering] -= excess / rate
	p.values[leaving] = min(max(p.values[leaving], p.limits[leaving].low), p.limits[leaving].high)
	p.tableau[row], p.basic[row], p.free[column] = solved, entering, leaving
}

// branch returns a copy of the program with one more limit.
func (p *program) branch(s sum, r interval, enough float64) *program {
	q := *p
	q.sums, q.limits, q.owned = slices.Clip(p.sums), slices.Clip(p.limits), make([]bool, len(p.owned))
	q.values, q.basic, q.free = slices.Clone(p.values), slices.Clone(p.basic), slices.Clone(p.free)
	q.tableau, q.slopes = slices.Clone(p.tableau), slices.Clone(p.slopes)
	q.limit(s, r)
	q.relax(enough)
	return &q
}

// splitter raises a bound by cases. A sum of variables is a whole number. So if it is 2.4 with fractions allowed, every
// choice has at most 2 or at least 3, and the lower bound of these two cases holds for all.
type splitter struct {
	// lists has variables with the factor 1, the most costly first. A case limits the start of one list.
	lists []sum
	// enough is the bound at which the search stops, and cases how many more it may try.
	enough float64
	cases  int
}

func (s *splitter) bound(p *program) float64 {
	if p.bound >= s.enough || s.cases <= 0 {
		return p.bound
	}
	var best [2]*program
	score := 0.0
	for _, c := range s.fractions(p) {
		s.cases -= 2
		low := p.branch(c.sum, interval{0, math.Floor(c.value)}, s.enough)
		high := p.branch(c.sum, interval{math.Ceil(c.value), float64(len(c.sum))}, s.enough)
		if gain := (min(low.bound, s.enough) - p.bound + 1e-4) * (min(high.bound, s.enough) - p.bound + 1e-4); gain > score {
			best, score = [...]*program{low, high}, gain
		}
		if min(low.bound, high.bound) >= s.enough {
			break
		}
	}
	if score == 0 {
		s.enough = p.bound // a choice without fractions has this cost
		return p.bound
	}
	if best[1].bound < best[0].bound {
		best[0], best[1] = best[1], best[0]
	}
	return min(s.bound(best[0]), s.bound(best[1]))
}

type fraction struct {
	sum           sum
	value, weight float64
}

// fractions returns a few sums that are far from a whole number, and have costly variables.
func (s *splitter) fractions(p *program) []fraction {
	var all []fraction
	for _, list := range s.lists {
		best, value := fraction{}, 0.0
		for n, t := range list {
			value += p.values[t.variable]
			if off := math.Abs(value - math.Round(value)); off > 1e-5 {
				if weight := off * math.Abs(p.costs[t.variable]) * math.Sqrt(float64(n+1)); weight > best.weight {
					best = fraction{list[:n+1], value, weight}
				}
			}
		}
		if best.sum != nil {
			all = append(all, best)
		}
	}
	slices.SortStableFunc(all, func(a, b fraction) int { return cmp.Compare(b.weight, a.weight) })
	return all[:min(len(all), 8)]
}
